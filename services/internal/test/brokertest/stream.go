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
	"github.com/varve-io/varve/services/internal/test/nodetest"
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
func ManyStreams(n *nodetest.Node, count int, cfg catalog.StreamConfig) []meta.ShardID {
	ids := make([]meta.ShardID, count)
	for i := range ids {
		ids[i] = n.CreateWith(fmt.Sprintf("users/%04d", i), cfg)
	}
	return ids
}

// ThreeSegments archives the records a, b and c, each as a segment. Records so small get
// segments only on a broker with --shared-below=0.
func ThreeSegments(n *nodetest.Node) meta.ShardID {
	id := n.Create("logs/app")
	for _, v := range []string{"a", "b", "c"} {
		n.Archive(id, v)
	}
	if c := n.Cluster(); len(c.Keys("streams/")) < 3 {
		c.T.Fatalf("the bucket has the segments %q, want three", c.Keys("streams/"))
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
func Send(n *nodetest.Node, id meta.ShardID, b []byte) (broker.Result, error) {
	return n.Send(n.Cluster().Context(), id, broker.Append{Batch: slices.Clone(b)})
}

// MustSend is [Send], and fails the test on an error.
func MustSend(t *testing.T, n *nodetest.Node, id meta.ShardID, b []byte) broker.Result {
	t.Helper()
	r, err := Send(n, id, b)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// AppendWithin appends one record with a deadline on the test's virtual clock.
func AppendWithin(n *nodetest.Node, id meta.ShardID, level replica.Level, limit time.Duration, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := n.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), value), Level: level})
	return err
}

// AppendSoon appends a record, and returns an error unless it is acknowledged within 20 seconds.
func AppendSoon(nodes nodetest.Nodes, id meta.ShardID, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	_, err := nodes.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.Producer{ID: 1 << 30}, value)})
	return err
}

// Fill appends to a stream until the log is full, and returns what was stored.
func Fill(n *nodetest.Node, id meta.ShardID) (stored []string) {
	n.Cluster().T.Helper()
	return FillPaced(n, id, func() {})
}

// FillPaced is [Fill], and calls pause before each append.
func FillPaced(n *nodetest.Node, id meta.ShardID, pause func()) (stored []string) {
	n.Cluster().T.Helper()
	for i := range 1000 {
		pause()
		v := fmt.Sprintf("%d %s", i, strings.Repeat("x", 8<<10))
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		_, err := n.Send(ctx, id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), v)})
		cancel()
		if throttled := (*meta.Throttled)(nil); errors.As(err, &throttled) {
			if throttled.RetryAfter <= 0 || throttled.Why == "" {
				n.Cluster().T.Fatalf("throttled without a word: %+v", throttled)
			}
			return stored
		}
		if err != nil {
			n.Cluster().T.Fatalf("append %d: %v, want an answer or a throttle at its deadline", i, err)
		}
		stored = append(stored, v)
	}
	n.Cluster().T.Fatal("the log never filled")
	return nil
}
