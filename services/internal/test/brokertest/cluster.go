package brokertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Roles returns a shard's leader and its two followers.
func Roles(t *testing.T, c *nodetest.Cluster, id meta.ShardID) (leads, one, two *nodetest.Node) {
	t.Helper()
	leads = c.Leader(id)
	rest := leads.Others()
	return leads, rest[0], rest[1]
}

// Must calls f at whichever broker can serve it, or fails the test.
func Must(t *testing.T, nodes nodetest.Nodes, f func(ctx context.Context, b *broker.Broker) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), nodetest.Patience)
	defer cancel()
	if err := nodes.Do(ctx, func(b *broker.Broker) error { return f(ctx, b) }); err != nil {
		t.Fatal(err)
	}
}

// Stops are the ways in which a process ends. Each leaves the node ready for its next start.
var Stops = map[string]func(*nodetest.Node){
	"clean stop": func(n *nodetest.Node) { n.Cluster().Must(n.Stop()) },
	"killed":     (*nodetest.Node).Kill,
	"power cut":  func(n *nodetest.Node) { n.PowerCut(vfstest.CrashOptions{}) },
	"power cut, some kept": func(n *nodetest.Node) {
		n.PowerCut(vfstest.CrashOptions{Data: vfstest.KeepSectors, Names: vfstest.KeepSectors, Seed: 7})
	},
}

// LoseDisk restarts a node on an empty disk, and returns the storage id that the shard's row still names.
func LoseDisk(n *nodetest.Node, id meta.ShardID) []meta.StorageID {
	n.Cluster().T.Helper()
	row, err := n.Catalog.Shard(n.Cluster().Context(), id)
	if err != nil {
		n.Cluster().T.Fatal(err)
	}
	n.Kill()
	n.StartOn(vfstest.NewMem(9))
	return []meta.StorageID{row.Members[0].Storage}
}

// WantInBucket wipes every disk, abandons the shard, and checks the records that the bucket brings back.
func WantInBucket(t *testing.T, c *nodetest.Cluster, id meta.ShardID, values ...string) {
	t.Helper()
	row, err := c.Nodes[0].Catalog.Shard(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	var lost []meta.StorageID
	for _, m := range row.Members {
		lost = append(lost, m.Storage)
	}
	c.Kill()
	for i, n := range c.Nodes {
		n.StartOn(vfstest.NewMem(uint64(100 + i)))
	}
	time.Sleep(5 * time.Second)
	Must(t, c.Nodes, func(ctx context.Context, b *broker.Broker) error {
		_, err := b.Abandon(ctx, id, lost, false)
		if errors.Is(err, meta.ErrInvalid) { // it was done, and its answer lost
			return nil
		}
		return err
	})
	Want(t, c.Nodes.Read(id, 0), values...)
}
