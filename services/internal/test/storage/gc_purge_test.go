package storage_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func wantPurges(t *testing.T, n *nodetest.Node, want int) {
	t.Helper()
	if open, err := catalogtest.OpenPurges(t.Context(), n.Catalog); err != nil || len(open) != want {
		t.Errorf("%d open purges, %v, want %d", len(open), err, want)
	}
}

// Rows: N5
func TestN5_PurgeOutlastsAnIncompleteListing(t *testing.T) {
	for hidden, leftAtFirst := range map[string]int{".seg": 0, "manifests/": 0, "logs/app": 3, "tombstones/": 0} {
		t.Run(hidden, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, o := &brokertest.OmittingBucket{Bucket: mem.New("test")}, segmenting(1)
				o.Bucket = b
				n := nodetest.StartNode(t, o)
				id := threeSegments(n)
				b.Hide(hidden)
				n.Delete(id)
				time.Sleep(3 * time.Minute)
				n.Kill()
				b.Hide("")
				wantKeys(t, n, "streams/", leftAtFirst)
				n.Start()
				time.Sleep(2 * brokertest.Grace)
				wantKeys(t, n, "streams/", 0)
				wantKeys(t, n, "manifests/", 0)
				wantPurges(t, n, 0)
				if checks, err := catalogtest.PurgeChecks(t.Context(), n.Catalog); err != nil || len(checks) > 0 {
					t.Errorf("checks in the catalog = %+v, %v, want none", checks, err)
				}
			})
		})
	}
}

// Rows: N5
func TestN5_PurgesAreDividedAndTakenOver(t *testing.T) {
	for name, c := range map[string]struct {
		harm   func(n *nodetest.Node)
		within time.Duration
	}{
		"all brokers run": {nil, time.Second},
		"one dies":        {(*nodetest.Node).Kill, 20 * time.Second},
		"one cannot reach the bucket": {func(n *nodetest.Node) {
			n.Faults.Inject(fault.Fault{Times: -1})
		}, 4 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const streams = 30
				cl := nodetest.Start(t, segmenting(3))
				n := cl.Nodes[0]
				var ids []meta.ShardID
				for i := range streams {
					ids = append(ids, n.Create(fmt.Sprint("logs/", i)))
					archiveSegments(cl, ids[i], "record")
				}
				purged := make([]atomic.Int64, len(cl.Nodes))
				for i, n := range cl.Nodes {
					n.Faults.Watch(func(c fault.Call) {
						if c.Op == fault.List && strings.HasPrefix(c.Key, "streams/") {
							purged[i].Add(1)
						}
					})
				}
				if c.harm != nil {
					c.harm(cl.Nodes[2])
				}
				for _, id := range ids {
					n.Delete(id)
				}
				brokertest.AwaitPurges(n, c.within)
				wantKeys(t, n, "streams/", 0)
				if a, b, d := purged[0].Load(), purged[1].Load(), purged[2].Load(); c.harm == nil && (a+b+d != streams || min(a, b, d) == 0) {
					t.Errorf("the brokers purged %d, %d and %d streams, want each a share of %d", a, b, d, streams)
				}
			})
		})
	}
}

// Rows: N5. The end of a snapshot does not rest on a listing either.
func TestN5_SnapshotPartsAreFoundByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := &brokertest.OmittingBucket{Bucket: mem.New("test")}, segmenting(1)
		o.Bucket = b
		n := nodetest.StartNode(t, o)
		id := threeSegments(n)
		s := brokertest.TakeSnapshot(t, n.Broker, n.Catalog)
		trimTo(t, n, id, 2)
		archiveSegments(n.Cluster(), id, "d")
		time.Sleep(2 * brokertest.Grace)
		wantKeys(t, n, "streams/", 4)
		b.Hide("snapshots/")
		if err := n.Broker.Snapshots().Drop(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * brokertest.Grace)
		b.Hide("")
		wantKeys(t, n, "snapshots/", 0)
		brokertest.WantCleanBucket(t, n)
	})
}

func TestPurgeCostsFewRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, segmenting(1))
		id := threeSegments(n)
		synctest.Wait()
		n.Faults.ResetCounts()
		n.Delete(id)
		time.Sleep(time.Second)
		wantPurges(t, n, 0)
		// One or two for the tombstone, two listings, the manifest, two deletes, and two to check the claim.
		if got := n.Faults.Count(fault.Any); got > 9 {
			t.Errorf("%d requests, want at most 9", got)
		}
	})
}
