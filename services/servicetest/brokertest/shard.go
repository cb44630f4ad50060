package brokertest

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering"
)

// Row returns a shard's row in the catalog.
func Row(t testing.TB, n *servicetest.Node, id meta.ShardID) catalog.ShardRow {
	t.Helper()
	row, err := n.Catalog.Shard(context.Background(), id)
	if err != nil {
		t.Fatal(err)
	}
	return row
}

// StartOf returns a shard's first offset.
func StartOf(t *testing.T, n *servicetest.Node, id meta.ShardID) meta.Offset {
	t.Helper()
	ends, err := n.Broker.CheckTail(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return ends.Start
}

// Tail returns a shard's next offset.
func Tail(n *servicetest.Node, id meta.ShardID) meta.Offset {
	n.T.Helper()
	e, err := n.Broker.CheckTail(n.Context(), id)
	if err != nil {
		n.T.Fatal(err)
	}
	return e.Tail
}

// Newest returns a shard's newest written manifest.
func Newest(n *servicetest.Node, id meta.ShardID) *tiering.Manifest {
	n.T.Helper()
	row, err := n.Catalog.Shard(n.Context(), id)
	if err != nil {
		n.T.Fatal(err)
	}
	m, err := n.Store.Newest(n.Context(), id, row.Lineage, tiering.ManifestID{})
	if err != nil {
		n.T.Fatal(err)
	}
	return m
}

// ViewOf returns the state of a node's replica, which must exist.
func ViewOf(t *testing.T, n *servicetest.Node, id meta.ShardID) replica.View {
	t.Helper()
	v, held := n.Broker.ReplicaView(id)
	if !held {
		t.Fatalf("broker %s has no replica of %s", n.ID, id)
	}
	return v
}

// WantArchived fails the test unless a node's logs of the shards hold nothing that the bucket lacks.
func WantArchived(t *testing.T, n *servicetest.Node, ids ...meta.ShardID) {
	t.Helper()
	synctest.Wait() // Uploads that are due at this instant are done.
	for _, id := range ids {
		if v := ViewOf(t, n, id); v.Archived != v.Next || v.Marks != 0 {
			t.Fatalf("%s: archived up to offset %d of %d with %d unconfirmed marks, want all and none", id, v.Archived, v.Next, v.Marks)
		}
	}
}

// Repair repairs a shard's archive. Unless apply is set, it is a dry run.
func Repair(c *servicetest.Cluster, id meta.ShardID, apply bool) (r archive.Repaired) {
	c.T.Helper()
	if err := c.Do(c.Nodes[0].Context(), func(b *broker.Broker) (err error) {
		r, err = b.Archiver().Repair(c.Nodes[0].Context(), id, apply)
		return err
	}); err != nil {
		c.T.Fatalf("repair (apply: %v): %v", apply, err)
	}
	return r
}
