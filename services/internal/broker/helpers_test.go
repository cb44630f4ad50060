package broker_test

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// These are the short names by which this package's tests use the shared helpers.
var (
	examine       = brokertest.WantCleanBucket
	fill          = brokertest.Fill
	fromTheBucket = brokertest.WantInBucket
	isErr         = brokertest.WantError
	lost          = brokertest.LoseDisk
	must          = brokertest.Must
	mustSend      = brokertest.MustSend
	newest        = brokertest.Newest
	roles         = brokertest.Roles
	rot           = brokertest.Corrupt
	send          = brokertest.Send
	soon          = brokertest.AppendSoon
	startOf       = brokertest.StartOf
	state         = brokertest.Row
	stops         = brokertest.Stops
	tail          = brokertest.Tail
	want          = brokertest.Want
)

type journal = brokertest.Journal

// hibernateAfter is far below the server's default, because idle brokers run their timers and probe each
// other through every simulated second.
const hibernateAfter = "--hibernate-after=2m"

// shortGrace is the flag for tests that wait until garbage has been deleted, for the same reason.
const shortGrace = "--sweep-grace=1s"

func take(t *testing.T, n *nodetest.Node) catalog.SnapshotRow {
	t.Helper()
	return brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
}

func undelete(t *testing.T, n *nodetest.Node, s catalog.SnapshotRow, from, as string, replace bool) (meta.ShardID, error) {
	t.Helper()
	return brokertest.Undelete(t, n.Broker, s, from, as, replace)
}

// segmentsOnly is the flag for tests whose subject is segments, their manifests or their merges. Without
// it, each of their segments would need 8 MiB of records.
const segmentsOnly = "--shared-below=0"

// trio starts three brokers.
func trio(t *testing.T, o nodetest.Options, tunes ...nodetest.Tune) *nodetest.Cluster {
	t.Helper()
	o.Brokers = 3
	return nodetest.Start(t, o.With(tunes...))
}

// index returns a broker's position in its cluster.
func index(n *nodetest.Node) int { return slices.Index(n.Cluster().Nodes, n) }

// fsync returns the flag for a mode of the log.
func fsync(mode wal.Mode) string {
	if mode == wal.Periodic {
		return "--fsync=periodic"
	}
	return "--fsync=commit"
}

// intercept puts a store of the test between a single broker and its catalog. Link is the store's
// field for the catalog behind it.
func intercept(store kvstore.KV, link *kvstore.KV) nodetest.Tune {
	return nodetest.WrapCatalog(func(_ *nodetest.Node, kv kvstore.KV) kvstore.KV {
		*link = kv
		return store
	})
}

// openCatalog returns a catalog that works while no broker runs.
func openCatalog(c *nodetest.Cluster) *catalog.Catalog {
	c.T.Helper()
	cat, err := catalog.Open(c.Context(), c.KV, catalog.Options{})
	c.Must(err)
	return cat
}

// commit sets a group's position at the shard's leader.
func commit(c *nodetest.Cluster, id meta.ShardID, group string, at meta.Offset) {
	c.T.Helper()
	ctx := c.Context()
	c.Must(c.Nodes.Do(ctx, func(b *broker.Broker) error {
		_, err := b.Commit(ctx, id, broker.Commit{Group: group, Offset: at})
		return err
	}))
}

// reached returns a group's position, or -1 if it has none.
func reached(c *nodetest.Cluster, id meta.ShardID, group string) int {
	c.T.Helper()
	ctx := c.Context()
	var positions broker.Positions
	c.Must(c.Nodes.Do(ctx, func(b *broker.Broker) (err error) {
		positions, err = b.Positions(ctx, id, group)
		return err
	}))
	if len(positions.Groups) == 0 {
		return -1
	}
	return int(positions.Groups[0].Offset)
}

// restored restores a cluster of one broker in the bucket of an earlier one, and starts it.
func restored(t *testing.T, b bucket.Bucket, o nodetest.Options) *nodetest.Node {
	t.Helper()
	o.Bucket = b
	c := nodetest.New(t, o)
	if _, err := c.Restore(restore.Options{}); err != nil {
		t.Fatalf("restore: %v", err)
	}
	c.Start()
	return c.Nodes[0]
}

// faultyDisk gives each process of a single broker a new layer for faults above its disk.
func faultyDisk(faults **vfstest.Fault) nodetest.Tune {
	return func(_ *nodetest.Node, o *node.Options) {
		*faults = vfstest.NewFault(o.FS)
		o.FS = *faults
	}
}
