package storage_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// addProducers appends a batch from each of many new producers, which enlarges the shard's state.
func addProducers(t *testing.T, n *nodetest.Node, id meta.ShardID, first, count int) (refused error) {
	answers := make(chan error, count)
	for i := range count {
		a := broker.Append{Batch: nodetest.Batch(batch.Producer{ID: int64(first + i)}, "p")}
		if err := n.Broker.Append(t.Context(), id, a, func(_ broker.Result, err error) { answers <- err }); err != nil {
			t.Fatal(err)
		}
	}
	for range count {
		if err := <-answers; err != nil {
			refused = err
		}
	}
	return refused
}

// The logs fill during an outage of the bucket. A follower that every quorum needs has a small log,
// and the states together are larger than the space that it keeps free.
//
// Rows: S3
func TestS3_MarksLeaveSpaceForConfirmations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const small, streams, producers = 4 << 20, 12, 1200
		budgets := map[meta.BrokerID]int64{"a": 4 * small, "b": small}
		c := nodetest.Start(t, options(2, "--replicas=2", "--segment-age=1m").With(func(n *nodetest.Node, o *node.Options) {
			nodetest.SmallLog(budgets[n.ID], 256<<10)(n, o)
		}))
		n := c.Nodes[0]
		ids := brokertest.ManyStreams(n, streams, catalog.StreamConfig{})
		for _, id := range ids {
			c.Nodes.Append(id, "first")
			c.Lead(n, id)
			if err := addProducers(t, n, id, 1, producers); err != nil {
				t.Fatal(err)
			}
			n.Archive(id, "archived")
		}
		endOutage := c.BucketOutage()
		value, next := strings.Repeat("x", 16<<10), map[meta.ShardID]meta.Offset{}
		for i := 0; ; i++ {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			r, err := n.Send(ctx, ids[i%streams], broker.Append{Batch: nodetest.Batch(batch.NoProducer(), value)})
			if cancel(); errors.As(err, new(*meta.Throttled)) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			next[ids[i%streams]] = r.Next
		}
		time.Sleep(5 * time.Minute)
		marked := 0
		for _, id := range ids {
			v := brokertest.ViewOf(t, n, id)
			marked += (v.Marks + int(v.Last-v.Commit)) * v.StateBytes
		}
		if marked == 0 || marked > small/32 {
			t.Errorf("unconfirmed marks hold %d bytes of state, want 1 to %d", marked, small/32)
		}
		endOutage()
		time.Sleep(2 * time.Minute)
		for _, id := range ids {
			brokertest.WantArchived(t, c.Leader(id), id)
			if r := c.Leader(id).Archive(id, "after"); r.First != next[id] {
				t.Errorf("%s continues at offset %d, want %d", id, r.First, next[id])
			}
			brokertest.Want(t, c.Nodes.Read(id, next[id]-1), value, "after")
		}
	})
}

func TestNewProducersAndGroupsAreRefusedWhileStatesFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const budget, producers = 2 << 20, 500
		n := nodetest.StartNode(t, options(1, "--segment-age=10s").With(nodetest.SmallLog(budget, 256<<10)))
		var ids []meta.ShardID
		var refused error
		for states := 0; refused == nil; states += brokertest.ViewOf(t, n, ids[len(ids)-1]).StateBytes {
			if states > budget/3 {
				t.Fatalf("the states take %d bytes of a log of %d, and no producer was refused", states, budget)
			}
			ids = append(ids, n.Create(fmt.Sprint("users/", len(ids))))
			refused = addProducers(t, n, ids[len(ids)-1], 1, producers)
			time.Sleep(2 * time.Second)
		}
		if !errors.Is(refused, meta.ErrExhausted) || !strings.Contains(refused.Error(), "--wal-budget") {
			t.Fatalf("a new producer got %v, want ErrExhausted with advice", refused)
		}
		if _, err := n.Broker.Commit(t.Context(), ids[0], broker.Commit{Group: "new", Offset: 1}); !errors.Is(err, meta.ErrExhausted) {
			t.Errorf("a new group got %v, want ErrExhausted", err)
		}
		if _, err := n.Send(t.Context(), ids[0], broker.Append{Batch: nodetest.Batch(batch.Producer{ID: 1, Sequence: 1}, "known")}); err != nil {
			t.Errorf("a known producer got %v, want no error", err)
		}
		for _, id := range ids[1:] {
			n.Delete(id)
		}
		time.Sleep(2 * time.Second)
		if err := addProducers(t, n, ids[0], producers+1, 1); err != nil {
			t.Errorf("after the other streams were deleted, a new producer got %v, want no error", err)
		}
	})
}
