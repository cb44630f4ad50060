package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

const tombstoneFiles = "tombstones/~files/"

// folding makes a day's work take seconds.
func folding(brokers int) nodetest.Options {
	return nodetest.Options{
		Brokers: brokers, Flags: []string{"--sweep-interval=1s", "--sweep-grace=5s", "--snapshot-every=0"},
		Tune: func(_ *nodetest.Node, o *node.Options) {
			o.TuneBroker = func(o *broker.Options) { o.FoldEvery = 5 * time.Second }
		},
	}
}

func hasTombstoneRows(c *nodetest.Cluster) bool {
	rows, _, err := c.Any().Catalog.Tombstones().ListAll(c.Context(), meta.StreamName{}, 1)
	c.Must(err)
	return len(rows) > 0
}

// awaitFold waits until all tombstones are in the two copies of one file.
func awaitFold(c *nodetest.Cluster) {
	c.T.Helper()
	c.Within(time.Hour, "the tombstones are folded", func() bool { return !hasTombstoneRows(c) && len(c.Keys("tombstones/")) == 2 })
}

func wantAnswer(t *testing.T, n *nodetest.Node, procedure, request, want string) {
	t.Helper()
	if _, answer := n.CallJSON(procedure, request); !strings.Contains(answer, want) {
		t.Errorf("%s %s answers %s, want %s", procedure, request, answer, want)
	}
}

func wantDeleted(t *testing.T, n *nodetest.Node, id meta.ShardID) {
	t.Helper()
	for _, procedure := range []string{"StreamService/Read", "StreamService/CheckTail", "CatalogService/DeleteStream"} {
		wantAnswer(t, n, procedure, fmt.Sprintf(`{"stream":%q,"incarnation":"%d"}`, id.Stream, id.Incarnation), "STREAM_DELETED")
	}
}

func putBack(c *nodetest.Cluster, objects map[string][]byte, kinds ...string) {
	for key, data := range objects {
		if slices.Contains(kinds, nodetest.KindOf(key)) {
			_, err := c.Bucket.Put(c.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
			c.Must(err)
		}
	}
}

func TestDeletesShareTheirRequests(t *testing.T) {
	const count = 600
	for _, ttl := range []*durationpb.Duration{nil, durationpb.New(time.Minute)} {
		nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
			var ids []meta.ShardID
			for i := range count {
				ids = append(ids, c.CreateWith(&varvev1.CreateStreamRequest{Stream: fmt.Sprint("t/s", i), Ttl: ttl})...)
			}
			large := c.Create("t/s-large", 1)[0]
			c.Archive(large, "kept")
			traffic := c.Measure(func() {
				var deletes sync.WaitGroup
				for i := 0; ttl == nil && i < count; i++ {
					deletes.Go(func() { c.Delete(ids[i]) })
				}
				deletes.Wait()
				c.Advance(4 * time.Minute)
			})
			if purged := c.Any().Scrape()["varve_gc_purges_total"]; purged < count || traffic.Requests > count/2 {
				t.Errorf("with the TTL %v, %v purges took %d requests, want %d in at most %d", ttl, purged, traffic.Requests, count, count/2)
			}
			c.Kill()
			c.Must(c.Bucket.Delete(t.Context(), c.Keys("journal/")))
			if next, result := c.Restored(c.Bucket, restore.Options{}); result.DeletedStreams != count {
				t.Errorf("without the journal, a restore finds %d deleted names, want %d", result.DeletedStreams, count)
			} else {
				next.Holds(large, "kept")
			}
		})
	}
}

func TestAFoldedNameKeepsItsPromises(t *testing.T) {
	var offset atomic.Int64
	o := folding(1)
	tune := o.Tune
	o.Tune = func(n *nodetest.Node, o *node.Options) {
		tune(n, o)
		nodetest.ShiftedClocks(&offset)(n, o)
	}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		older, old := c.Create("t/older", 1)[0], c.Create("t/gone", 1)[0]
		c.Archive(old, "old")
		c.Delete(old)
		awaitFold(c)
		wantDeleted(t, c.Any(), old)
		wantAnswer(t, c.Any(), "CatalogService/GetStream", `{"stream":"t/gone"}`, "NOT_FOUND")
		if usage, err := c.Any().Catalog.Quotas().RecentUsage(t.Context(), "t"); err != nil || usage.Names != 1 {
			t.Errorf("the namespace uses %d names (error %v), want 1", usage.Names, err)
		}
		c.Append(older, "alive")
		offset.Store(int64(-24 * time.Hour))
		if id := c.Create("t/gone", 1)[0]; id.Incarnation <= old.Incarnation {
			t.Errorf("with a slow clock, the name gets incarnation %d after %d", id.Incarnation, old.Incarnation)
		}
	})
}

func TestANameThatASnapshotKeepsIsNotFolded(t *testing.T) {
	for _, flag := range []string{"--shared-below=0", "--shared-below=1MiB"} {
		o := folding(1)
		o.Flags = append(o.Flags, flag)
		nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
			id := c.Create("t/gone", 1)[0]
			c.Archive(id, "personal data")
			snapshot := c.Snapshot()
			c.Delete(id)
			c.Advance(3 * time.Minute)
			wantAnswer(t, c.Any(), "CatalogService/DeleteStream", `{"stream":"t/gone","whole":true}`, "incarnation")
			awaitErased(c, "personal data")
			c.Must(c.Any().SDK().DeleteSnapshot(t.Context(), snapshot))
			awaitFold(c)
		})
	}
}

func awaitErased(c *nodetest.Cluster, text string) {
	c.T.Helper()
	c.Within(5*time.Minute, "the records leave the bucket", func() bool {
		keys, err := nodetest.FlipText(c.Context(), nodetest.CloneBucket(c.T, c.Bucket), text)
		return err == nil && len(keys) == 0
	})
}

func TestABrokerThatReturnsAfterAFoldDropsOnlyWhatATombstoneCovers(t *testing.T) {
	nodetest.Run(t, folding(3), func(t *testing.T, c *nodetest.Cluster) {
		away := c.Nodes[2]
		gone, reused := c.LedBy(away, "t/gone"), c.LedBy(away, "t/reused")
		c.Append(gone, "old")
		c.Append(reused, "old")
		away.Kill()
		c.Delete(gone)
		c.Delete(reused)
		awaitFold(c)
		held := func() float64 { return away.Scrape()["varve_shards"] }
		allow := away.Faults.Inject(fault.Fault{Op: fault.Load, Key: tombstoneFiles, Times: -1, Before: bucket.ErrDenied})
		for range 2 { // A clean stop writes a checkpoint, which must keep the replicas.
			away.Start()
			c.Advance(10 * time.Second)
			wantDeleted(t, away, gone)
			if held() != 2 {
				t.Fatalf("the broker holds %v replicas before it has read their tombstones, want 2", held())
			}
			c.Must(away.Stop())
		}
		away.Start()
		id := c.LedBy(away, "t/reused")
		c.Append(id, "new")
		c.Holds(id, "first", "new")
		allow()
		c.Eventually("the old replicas are dropped", func() bool { return held() == 1 })
		c.AwaitHealthy()
	})
}

func TestASliceThatArrivesAfterTheFoldIsRemoved(t *testing.T) {
	nodetest.Run(t, folding(1), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/gone", 1)[0]
		c.Archive(id, "personal data")
		objects, err := nodetest.Objects(t.Context(), c.Bucket)
		c.Must(err)
		c.Delete(id)
		awaitFold(c)
		c.Archive(c.Create("t/other", 1)[0], "other")
		c.Advance(time.Minute)
		putBack(c, objects, "uploaded pack")
		awaitErased(c, "personal data")
		awaitFold(c)
	})
}

func TestEveryRestoreKnowsTheFoldedTombstones(t *testing.T) {
	o := folding(1)
	o.Flags = append(o.Flags, "--shared-below=0")
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		kept, empty, second := c.Create("t/kept", 1)[0], c.Create("t/empty", 1)[0], mem.New("second")
		c.Archive(kept, "kept")
		early := c.Snapshot()
		backUp := func() {
			snapshot := c.Snapshot()
			_, err := backup.Copy(t.Context(), backup.CopyOptions{From: c.Bucket, To: second, Snapshot: snapshot})
			c.Must(err)
		}
		c.Delete(empty)
		backUp()
		awaitFold(c)
		backUp()
		gone := c.Create("t/gone", 1)[0]
		c.Archive(gone, "old")
		objects, err := nodetest.Objects(t.Context(), c.Bucket)
		c.Must(err)
		c.Delete(gone)
		awaitFold(c)
		c.Must(journal.Checkpoint(t.Context(), c.Any().Catalog, c.Any().Store))
		backUp()
		c.Kill()
		putBack(c, objects, "segment", "manifest")
		if faults := nodetest.Faults(t, c.Bucket); len(faults) > 0 {
			t.Errorf("fsck finds %v, want only garbage", faults)
		}
		bare := nodetest.CloneBucket(t, c.Bucket)
		c.Must(bare.Delete(t.Context(), append(c.Keys("journal/"), c.Keys("snapshots/")...)))
		check := func(into bucket.Bucket, o restore.Options) {
			t.Helper()
			next, result := c.Restored(into, o)
			defer next.Kill()
			if leftOut, err := next.Any().Catalog.LeftOutStreams().List(t.Context()); err != nil || result.Streams != 1 || len(leftOut) > 0 {
				t.Errorf("the restore has %d streams and leaves out %v (error %v), want one stream", result.Streams, leftOut, err)
			}
			wantDeleted(t, next.Any(), gone)
			wantDeleted(t, next.Any(), empty)
			next.Holds(kept, "kept")
			next.Eventually("the old objects are purged", func() bool { return len(next.Keys("streams/t/gone/")) == 0 })
			if keys := next.Keys("tombstones/"); into == second && !slices.Equal(keys, c.Keys("tombstones/")) {
				t.Errorf("the backup has %v, want only the newest file", keys)
			}
		}
		check(nodetest.CloneBucket(t, c.Bucket), restore.Options{})
		check(nodetest.CloneBucket(t, c.Bucket), restore.Options{Snapshot: early})
		check(mem.New("moved"), restore.Options{SourceBucket: c.Bucket})
		check(bare, restore.Options{})
		check(second, restore.Options{})
	})
}

func TestALostFileOfTombstonesStopsARestoreUntilItIsGivenUp(t *testing.T) {
	for _, harm := range []nodetest.Harm{nodetest.Missing, nodetest.Flipped} {
		nodetest.Run(t, folding(1), func(t *testing.T, c *nodetest.Cluster) {
			c.Delete(c.Create("t/gone", 1)[0])
			awaitFold(c)
			for _, key := range c.Keys(tombstoneFiles) {
				c.Must(harm.Apply(t.Context(), c.Bucket, key))
			}
			verify := func() error {
				_, err := nodetest.New(t, nodetest.Options{Bucket: c.Bucket}).Restore(restore.Options{DryRun: true})
				return err
			}
			for range 2 { // First only the journal shows the loss, and then the number of the next file does.
				if err := verify(); err == nil || !strings.Contains(err.Error(), tombstoneFiles) || len(nodetest.Faults(t, c.Bucket)) != 1 {
					t.Fatalf("a restore ends with %v and fsck finds %v, want both to name the file", err, nodetest.Faults(t, c.Bucket))
				}
				c.Delete(c.Create("t/later", 1)[0])
				c.Eventually("folding goes on", func() bool { return !hasTombstoneRows(c) })
			}
			c.Snapshot()
			c.Eventually("the status shows the loss", func() bool { return strings.Contains(c.Health().String(), "cluster repair") })
			(&fixture{c: c}).repair(c)
			c.Eventually("a restore works again", func() bool { return verify() == nil })
			c.AwaitHealthy()
		})
	}
}
