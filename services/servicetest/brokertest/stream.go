package brokertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/servicetest"
)

// Want fails the test unless got has exactly the given values.
func Want(t *testing.T, got []string, values ...string) {
	t.Helper()
	if !slices.Equal(got, values) {
		t.Fatalf("read %q, want %q", got, values)
	}
}

// WantError fails the test unless err is kind.
func WantError(t *testing.T, err, kind error) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("error %v, want one that is %q", err, kind)
	}
}

// ManyStreams creates count streams of one shard each.
func ManyStreams(n *servicetest.Node, count int, cfg catalog.StreamConfig) []meta.ShardID {
	ids := make([]meta.ShardID, count)
	for i := range ids {
		ids[i] = n.CreateWith(fmt.Sprintf("users/%04d", i), cfg)
	}
	return ids
}

// ThreeSegments archives the records a, b and c, each as a segment.
func ThreeSegments(n *servicetest.Node) meta.ShardID {
	id := n.Create("logs/app")
	for _, v := range []string{"a", "b", "c"} {
		n.Archive(id, v)
	}
	return id
}

// Numbered appends the records "record-0." to "record-9.", each as an entry of its own.
func Numbered[R any](appendOne func(meta.ShardID, ...string) R, id meta.ShardID) (values []string) {
	for i := range 10 {
		values = append(values, fmt.Sprintf("record-%d.", i))
		appendOne(id, values[i])
	}
	time.Sleep(time.Second) // the last group is vouched for
	return values
}

// Send appends a copy of a batch.
func Send(n *servicetest.Node, id meta.ShardID, b []byte) (broker.Result, error) {
	return n.Send(n.Context(), id, broker.Append{Batch: slices.Clone(b)})
}

// MustSend is [Send], and fails the test on an error.
func MustSend(t *testing.T, n *servicetest.Node, id meta.ShardID, b []byte) broker.Result {
	t.Helper()
	r, err := Send(n, id, b)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// AppendWithin appends one record with a deadline on the test's virtual clock.
func AppendWithin(n *servicetest.Node, id meta.ShardID, level replica.Level, limit time.Duration, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := n.Send(ctx, id, broker.Append{Batch: servicetest.Batch(batch.NoProducer(), value), Level: level})
	return err
}

// AppendSoon appends a record, and returns an error unless it is acknowledged within 20 seconds.
func AppendSoon(c *servicetest.Cluster, id meta.ShardID, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	_, err := c.Send(ctx, id, broker.Append{Batch: servicetest.Batch(batch.Producer{ID: 1 << 30}, value)})
	return err
}

// Fill appends to a stream until the log is full, and returns what was stored.
func Fill(n *servicetest.Node, id meta.ShardID) (stored []string) {
	n.T.Helper()
	return FillPaced(n, id, func() {})
}

// FillPaced is [Fill], and calls pause before each append.
func FillPaced(n *servicetest.Node, id meta.ShardID, pause func()) (stored []string) {
	n.T.Helper()
	for i := range 1000 {
		pause()
		v := fmt.Sprintf("%d %s", i, strings.Repeat("x", 8<<10))
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		_, err := n.Send(ctx, id, broker.Append{Batch: servicetest.Batch(batch.NoProducer(), v)})
		cancel()
		if throttled := (*meta.Throttled)(nil); errors.As(err, &throttled) {
			if throttled.RetryAfter <= 0 || throttled.Why == "" {
				n.T.Fatalf("throttled without a word: %+v", throttled)
			}
			return stored
		}
		if err != nil {
			n.T.Fatalf("append %d: %v, want an answer or a throttle at its deadline", i, err)
		}
		stored = append(stored, v)
	}
	n.T.Fatal("the log never filled")
	return nil
}

// Commit sets a group's position at the shard's leader.
func Commit(c *servicetest.Cluster, id meta.ShardID, group string, at meta.Offset) {
	c.T.Helper()
	if err := c.Do(c.Nodes[0].Context(), func(b *broker.Broker) error {
		_, err := b.Commit(c.T.Context(), id, broker.Commit{Group: group, Offset: at})
		return err
	}); err != nil {
		c.T.Fatalf("commit %d: %v", at, err)
	}
}

// Position returns a group's position, or -1 if it has none.
func Position(c *servicetest.Cluster, id meta.ShardID, group string) (at int) {
	c.T.Helper()
	if err := c.Do(c.Nodes[0].Context(), func(b *broker.Broker) error {
		p, err := b.Positions(c.T.Context(), id, group)
		at = -1
		for _, g := range p.Groups {
			at = int(g.Offset)
		}
		return err
	}); err != nil {
		c.T.Fatal(err)
	}
	return at
}
