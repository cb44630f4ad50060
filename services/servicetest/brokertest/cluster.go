package brokertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Trio starts three brokers and waits until they know each other.
func Trio(t *testing.T, o servicetest.Options, each ...func(i int, o *servicetest.Options)) *servicetest.Cluster {
	t.Helper()
	c := servicetest.StartCluster(t, 3, o, each...)
	AwaitBrokers(c)
	return c
}

// Alone returns a cluster of one node.
func Alone(n *servicetest.Node) *servicetest.Cluster {
	return &servicetest.Cluster{T: n.T, Nodes: []*servicetest.Node{n}}
}

// Roles returns a shard's leader and its two followers.
func Roles(t *testing.T, c *servicetest.Cluster, id meta.ShardID) (leads, one, two *servicetest.Node) {
	t.Helper()
	leads = c.Leader(id)
	rest := c.Without(leads).Nodes
	return leads, rest[0], rest[1]
}

// Must calls f at whichever broker can serve it, or fails the test.
func Must(t *testing.T, c *servicetest.Cluster, f func(ctx context.Context, b *broker.Broker) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), servicetest.Patience)
	defer cancel()
	if err := c.Do(ctx, func(b *broker.Broker) error { return f(ctx, b) }); err != nil {
		t.Fatal(err)
	}
}

// Stops are the ways in which a process ends. Each returns the disk that it leaves.
var Stops = map[string]func(*servicetest.Node) vfs.FS{
	"clean stop": func(n *servicetest.Node) vfs.FS {
		if err := n.Stop(); err != nil {
			n.T.Fatal(err)
		}
		return n.FS
	},
	"killed": func(n *servicetest.Node) vfs.FS {
		disk := n.Disk().KillClone()
		n.Kill()
		return disk
	},
	"power cut": func(n *servicetest.Node) vfs.FS {
		disk := n.Disk().CrashClone(vfstest.CrashOptions{})
		n.Kill()
		return disk
	},
	"power cut, some kept": func(n *servicetest.Node) vfs.FS {
		disk := n.Disk().CrashClone(vfstest.CrashOptions{Data: vfstest.KeepSectors, Names: vfstest.KeepSectors, Seed: 7})
		n.Kill()
		return disk
	},
}

// LoseDisk restarts a node on an empty disk, and returns the storage id that the shard's row still names.
func LoseDisk(n *servicetest.Node, id meta.ShardID) []meta.StorageID {
	n.T.Helper()
	row, err := n.Catalog.Shard(n.Context(), id)
	if err != nil {
		n.T.Fatal(err)
	}
	if n.Broker != nil {
		n.Kill()
	}
	n.Restart(vfstest.NewMem(9))
	return []meta.StorageID{row.Members[0].Storage}
}

// WantInBucket wipes every disk, abandons the shard, and checks the records that the bucket brings back.
func WantInBucket(t *testing.T, c *servicetest.Cluster, id meta.ShardID, values ...string) {
	t.Helper()
	row, err := c.Nodes[0].Catalog.Shard(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	var lost []meta.StorageID
	for _, m := range row.Members {
		lost = append(lost, m.Storage)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	for i, n := range c.Nodes {
		n.Restart(vfstest.NewMem(uint64(100 + i)))
	}
	time.Sleep(5 * time.Second)
	Must(t, c, func(ctx context.Context, b *broker.Broker) error {
		_, err := b.Abandon(ctx, id, lost, false)
		if errors.Is(err, meta.ErrInvalid) { // it was done, and its answer lost
			return nil
		}
		return err
	})
	Want(t, c.Read(id, 0), values...)
}

// Restored builds another cluster's catalog from a bucket, as `varve restore` does.
// With sameLineage it breaks the rule that each restore opens a new lineage.
func Restored(t *testing.T, b bucket.Bucket, id byte, sameLineage bool) servicetest.World {
	t.Helper()
	ctx := t.Context()
	cluster := catalog.Cluster{ID: meta.ClusterID{id}, Level: catalog.Level}
	s, err := tiering.New(tiering.Options{Bucket: b, Cluster: cluster.ID})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	claimed, err := s.Ownership().Claim(ctx, tiering.ClaimOptions{Level: 1, Takeover: true})
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(claimed.Wait)
	cluster.Generation = claimed.Generation
	generation := claimed.Generation
	if sameLineage {
		generation = 1
	}
	found, err := planner.Read(ctx, s, planner.Options{Goal: planner.ToRestore, Lineage: meta.NewLineage(generation, 0)})
	if err != nil {
		t.Fatal(err)
	}
	defer found.Close()
	found.Features = nil
	kv := memkv.New(memkv.Options{})
	if _, err := catalog.Initialize(ctx, kv, cluster); err != nil {
		t.Fatal(err)
	}
	c, err := catalog.Open(ctx, kv, catalog.Options{})
	if err == nil {
		err = errors.Join(found.Import(ctx, c), found.Rewrite(ctx, s, nil))
	}
	if err != nil {
		t.Fatal(err)
	}
	return servicetest.World{KV: kv, Bucket: b}
}
