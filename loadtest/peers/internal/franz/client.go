package franz

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

type client struct {
	endpoint Endpoint
	kgo      *kgo.Client
	admin    *kadm.Client
	configs  map[string]*string
	ids      sync.Map // The id that each topic had when its last producer was opened.
}

func (c *client) Close() error {
	c.kgo.Close()
	return nil
}

// poll repeats a step until it succeeds. Brokers learn of topics and of each other with a delay.
func poll[T any](ctx context.Context, step func() (T, error)) (T, error) {
	return backoff.Retry(ctx, step, backoff.WithMaxElapsedTime(5*time.Minute),
		backoff.WithBackOff(&backoff.ExponentialBackOff{InitialInterval: 10 * time.Millisecond, Multiplier: 1.1, MaxInterval: time.Second}))
}

func (c *client) Create(ctx context.Context, s driver.Stream) error {
	err := c.createTopic(ctx, s)
	if err == nil {
		_, err = c.endpoint.Ends(ctx, s)
	}
	return err
}

func (c *client) createTopic(ctx context.Context, s driver.Stream) error {
	_, err := poll(ctx, func() (any, error) {
		_, err := c.admin.CreateTopic(ctx, int32(s.Shards), int16(len(c.endpoint.Brokers)), c.configs, s.Name)
		switch {
		case err == nil, errors.Is(err, kerr.TopicAlreadyExists): // An attempt that timed out has created it.
			return nil, nil
		case kerr.IsRetriable(err), errors.Is(err, kerr.InvalidReplicationFactor):
			return nil, err
		}
		return nil, backoff.Permanent(err)
	})
	return err
}

func (c *client) Delete(ctx context.Context, s driver.Stream) error {
	if _, err := c.admin.DeleteTopic(ctx, s.Name); err != nil {
		return err
	}
	_, err := poll(ctx, func() (any, error) {
		request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &s.Name}}}
		for _, broker := range c.kgo.DiscoveredBrokers() {
			response, err := request.RequestWith(ctx, broker)
			if err != nil {
				return nil, err
			}
			if response.Topics[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
				return nil, fmt.Errorf("a broker still has the deleted topic %s", s.Name)
			}
		}
		return nil, nil
	})
	return err
}

// forgetDeleted makes the client forget a deleted topic of this name. Otherwise franz-go would
// refuse to produce to the new one.
func (c *client) forgetDeleted(ctx context.Context, topic string) error {
	id, err := poll(ctx, func() (id [16]byte, _ error) {
		request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
		response, err := request.RequestWith(ctx, c.kgo)
		if err != nil {
			return id, err
		}
		return response.Topics[0].TopicID, kerr.ErrorForCode(response.Topics[0].ErrorCode)
	})
	if old, known := c.ids.Swap(topic, id); known && old != id {
		c.kgo.PurgeTopicsFromClient(topic)
	}
	return err
}

// ends waits until every partition has a leader that answers, and returns their next offsets.
func ends(ctx context.Context, cl *kgo.Client, s driver.Stream) ([]int64, error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: s.Name, Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, s.Shards)}
	for i := range topic.Partitions {
		p := &topic.Partitions[i]
		p.Default()
		p.Partition, p.Timestamp = int32(i), -1
	}
	return poll(ctx, func() ([]int64, error) {
		request := kmsg.NewListOffsetsRequest()
		request.Topics = append(request.Topics, topic)
		response, err := request.RequestWith(ctx, cl)
		if err != nil {
			cl.PurgeTopicsFromClient(s.Name) // The client would answer from its cache of metadata.
			return nil, err
		}
		next := make([]int64, s.Shards)
		for _, t := range response.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return nil, fmt.Errorf("partition %d of %s: %w", p.Partition, s.Name, err)
				}
				next[p.Partition] = p.Offset
			}
		}
		return next, nil
	})
}

func (c *client) Read(ctx context.Context, s driver.Stream, follow bool, each func(driver.Position, []byte)) error {
	cl, err := c.endpoint.open()
	if err != nil {
		return err
	}
	defer cl.Close()
	end, err := ends(ctx, cl, s)
	if err != nil {
		return err
	}
	starts, unread := map[int32]kgo.Offset{}, 0
	for p := range end {
		starts[int32(p)] = kgo.NewOffset().At(0)
		if end[p] > 0 {
			unread++
		}
	}
	cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{s.Name: starts})
	for follow || unread > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			each(driver.Position{Shard: uint32(r.Partition), Offset: uint64(r.Offset)}, r.Value)
			if r.Offset+1 == end[r.Partition] {
				unread--
			}
		})
	}
	return nil
}
