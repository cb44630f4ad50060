package redis

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/varve-io/varve/loadtest/peers"
	"github.com/varve-io/varve/loadtest/runner/driver"
)

const (
	batchSize = 1000 // entries in a pipeline, and in an answer to XREAD
	field     = "v"  // of an entry, that holds the value
	patience  = time.Minute
)

type client struct {
	*redis.Client
	replicas int // that must have a record before it counts as stored
}

// Connect implements [driver.Target].
func (s *System) Connect(context.Context) (driver.Client, error) {
	return &client{dial(s.primary), s.Nodes / 2}, nil
}

func dial(address string) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: address, ReadTimeout: patience, ContextTimeoutEnabled: true,
		Protocol:   2,   // with 3 the library looks for push messages before each answer
		MaxRetries: -1,  // a repeated XADD is stored twice
		PoolSize:   128, // a waiting reader holds a connection
	})
}

func (c *client) Create(ctx context.Context, s driver.Stream) error {
	if err := peers.Supported(s, driver.ProducerOptions{}); err != nil {
		return err
	}
	return c.Do(ctx, "XADD", s.Name, "MAXLEN", 0, "*", field, "").Err() // leaves it empty
}

func (c *client) Delete(ctx context.Context, s driver.Stream) error {
	return c.Unlink(ctx, s.Name).Err()
}

func (c *client) Producer(_ context.Context, s driver.Stream, o driver.ProducerOptions) (driver.Producer, error) {
	if err := peers.Supported(s, o); err != nil {
		return nil, err
	}
	return peers.NewBatcher(o, batchSize, func(ctx context.Context, values [][]byte, offsets []uint64) error {
		pipeline := c.Pipeline()
		for _, value := range values {
			pipeline.XAdd(ctx, &redis.XAddArgs{Stream: s.Name, NoMkStream: true, Values: []any{field, value}})
		}
		if c.replicas > 0 {
			pipeline.Do(ctx, "WAIT", c.replicas, 0) // without a time-out it answers only with success
		}
		answers, err := pipeline.Exec(ctx)
		for i := 0; i < len(offsets) && err == nil; i++ {
			offsets[i], err = offsetOf(answers[i].(*redis.StringCmd).Val())
		}
		return err
	}), nil
}

func (c *client) Read(ctx context.Context, s driver.Stream, follow bool, each func(driver.Position, []byte)) error {
	var last string
	if !follow {
		entries, err := c.XRevRangeN(ctx, s.Name, "+", "-", 1).Result()
		if err != nil || len(entries) == 0 {
			return err
		}
		last = entries[0].ID
	}
	var value []byte
	for after := "0"; ctx.Err() == nil; {
		// The wait is short because the library does not notice a cancellation during it.
		streams, err := c.XRead(ctx, &redis.XReadArgs{Streams: []string{s.Name, after}, Count: batchSize, Block: 200 * time.Millisecond}).Result()
		if errors.Is(err, redis.Nil) {
			continue
		} else if err != nil {
			return err
		}
		for _, entry := range streams[0].Messages {
			offset, err := offsetOf(entry.ID)
			if err != nil {
				return err
			}
			text, _ := entry.Values[field].(string) // an entry without it fails verification
			value = append(value[:0], text...)
			each(driver.Position{Offset: offset}, value)
			if after = entry.ID; after == last {
				return nil
			}
		}
	}
	return ctx.Err()
}

// offsetOf packs an entry's id, MILLISECONDS-SEQUENCE, into a number of the same order.
func offsetOf(id string) (uint64, error) {
	const sequenceBits = 20
	left, right, _ := strings.Cut(id, "-")
	millis, badMillis := strconv.ParseUint(left, 10, 64-sequenceBits)
	sequence, badSequence := strconv.ParseUint(right, 10, sequenceBits)
	if err := errors.Join(badMillis, badSequence); err != nil {
		return 0, fmt.Errorf("entry id %q: %w", id, err)
	}
	return millis<<sequenceBits | sequence, nil
}
