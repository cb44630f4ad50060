package restore_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// replicated starts three nodes, and a shard that the last leads.
func replicated(t *testing.T) (*nodetest.Cluster, meta.ShardID) {
	c := start(t, nodetest.Options{Brokers: 3}).Cluster()
	id := c.Nodes[0].Create("logs/app")
	c.Archive(id, "first")
	c.Lead(c.Nodes[2], id)
	return c, id
}

// abandon gives up all members of a shard but the node's present replica.
func abandon(t *testing.T, n *nodetest.Node, id meta.ShardID) broker.Abandoned {
	t.Helper()
	row, err := n.Catalog.Shard(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	var lost []meta.StorageID
	for _, m := range row.Members {
		if self, _ := n.Broker.Identity(); m != self {
			lost = append(lost, m.Storage)
		}
	}
	a, err := n.Broker.Abandon(n.Cluster().Context(), id, lost, false)
	if err != nil {
		t.Fatalf("abandon: %v", err)
	}
	return a
}

// Rows: S11, S13. A shard is abandoned, snapshotted before and after its next record, compacted
// and restored.
func TestS11_AbandonOfPackedRecords(t *testing.T) {
	for _, c := range []struct {
		name   string
		source broker.Source
		behind bool // the survivor lacks the newest marks
	}{
		{"from the replica", broker.FromCopy, false}, {"from an empty disk", broker.FromBucket, false}, {"from a replica that is behind", broker.FromBucket, true},
	} {
		for _, next := range []string{"next", large("next")} {
			t.Run(fmt.Sprintf("%s, then %d bytes", c.name, len(next)), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cluster, id := replicated(t)
					n, want := cluster.Nodes[0], []string{"first"}
					for i, v := range slices.Concat(numbered("early", 8), []string{large("segment")}, numbered("late", 8)) {
						if i == 12 && c.behind {
							n.Kill()
						}
						cluster.Archive(id, v)
						want = append(want, v)
					}
					if c.source == broker.FromCopy {
						cluster.Append(id, "in the log")
						want = append(want, "in the log")
					}
					time.Sleep(time.Second)
					cluster.Kill()
					if c.source == broker.FromBucket && !c.behind {
						n.Disk = vfstest.NewMem(9)
					}
					n.Start()
					time.Sleep(30 * time.Second)
					compact(t, n)
					if a := abandon(t, n, id); a.Source != c.source || a.Next != meta.Offset(len(want)) {
						t.Fatalf("abandon = %+v, want one from the %s at offset %d", a, c.source, len(want))
					}
					before := takeSnapshot(t, n)
					compact(t, n)
					n.Archive(id, next)
					compact(t, n)
					wantRecords(t, n, id, 0, append(want, next)...)
					n.Kill()

					n, _ = restored(t, fromBucketOf(t, n))
					wantRecords(t, n, id, 0, append(want, next)...)
					n.Kill()
					o := fromBucketOf(t, n)
					o.Snapshot = before.String()
					n, _ = restored(t, o)
					wantRecords(t, n, id, 0, want...)
				})
			})
		}
	}
}

// Rows: S11, S13. The abandon happens during a rewrite, and a slice of the old quorum, with a trim,
// lands after it. Its records and its start offset must not count.
func TestS11_AbandonDuringARewriteWhileTheOldQuorumArchives(t *testing.T) {
	for _, written := range []bool{false, true} {
		t.Run(fmt.Sprint("written since ", written), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, id := replicated(t)
				n, leader, want := c.Nodes[0], c.Nodes[2], []string{"first"}
				for _, v := range numbered("kept", 16) {
					c.Archive(id, v)
					want = append(want, v)
				}
				n.Kill()
				upload := leader.Faults.Hold(fault.Fault{Op: fault.Put, Key: "/uploaded/", Times: -1, Late: true})
				c.Append(id, "discarded")
				if _, err := leader.Broker.Trim(t.Context(), id, 17); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Second)
				c.Nodes[1].Kill()
				leader.Kill()
				rewrite := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "/rewritten/"})
				defer rewrite.Release()
				defer upload.Release()
				n.Start()
				go func() { _ = n.Broker.Compactor().Round(t.Context()) }() // A scheduled round may come first.
				time.Sleep(30 * time.Second)
				select {
				case <-rewrite.Arrived():
				default:
					t.Fatal("no round has begun a rewrite")
				}
				abandon(t, n, id)
				upload.Release()
				rewrite.Release()
				time.Sleep(time.Second)
				if len(brokertest.ObjectsHolding(t, n.Cluster().Bucket, "discarded")) == 0 {
					t.Fatal("the old quorum's upload did not land")
				}
				compact(t, n)
				if written {
					want = append(want, archiveEach(n, id, "new")...)
					compact(t, n)
				}
				wantRecords(t, n, id, 0, want...)
				n.Kill()
				n, _ = restored(t, fromBucketOf(t, n))
				wantRecords(t, n, id, 0, want...)
			})
		})
	}
}

// Rows: S11. The catalog's root may have dropped the newest slice that the published one shows.
func TestS11_AbandonWaitsForTheRootToBePublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, id := replicated(t)
		n := c.Nodes[0]
		c.Kill()
		allow := n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "roots/", Times: -1, Before: bucket.ErrDenied})
		n.Start()
		time.Sleep(30 * time.Second)
		if err := n.Broker.Compactor().Round(t.Context()); err == nil {
			t.Fatal("the round has published its root, want a refusal")
		}
		if _, err := n.Broker.Abandon(n.Cluster().Context(), id, nil, true); err == nil || !strings.Contains(err.Error(), "has not published") {
			t.Fatalf("abandon: got %v, want it to wait for the root", err)
		}
		allow()
		compact(t, n)
		abandon(t, n, id)
		wantRecords(t, n, id, 0, "first")
	})
}
