package broker_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// powerCut restarts a node under a new storage id, with all that its disk had.
func powerCut(n *nodetest.Node) {
	disk := n.Disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepAll, Names: vfstest.KeepAll})
	n.Kill()
	n.Flags = append(n.Flags, "--test-boot-id=another")
	n.StartOn(disk)
}

func TestNextLineageFindsTheManifestThatTheLogNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &brokertest.OmittingBucket{Bucket: mem.New("test")}
		o := nodetest.Options{Flags: []string{segmentsOnly, "--fsync=periodic"}}
		o.Bucket = b
		n := nodetest.StartNode(t, o)
		id := brokertest.ThreeSegments(n)
		b.Hide("manifests/")
		powerCut(n)
		if err := brokertest.AppendWithin(n, id, replica.Archive, time.Minute, "d"); err != nil {
			t.Fatal(err)
		}
		want(t, n.Read(id, 0), "a", "b", "c", "d")
	})
}

func TestNextLineageWaitsForAMissingManifest(t *testing.T) {
	for _, advice := range []string{"put it back", "varve shard abandon"} {
		t.Run(advice, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, "--fsync=periodic"}})
				n := c.Nodes[0]
				id := brokertest.ThreeSegments(n)
				time.Sleep(5 * time.Second)
				putBack := brokertest.MoveAway(t, n, c.Keys("manifests/")...)
				powerCut(n)
				if _, err := n.Broker.Lead(c.Context(), id); err == nil || !strings.Contains(err.Error(), advice) {
					t.Fatalf("Lead = %v, want an error with advice", err)
				}
				if advice == "put it back" {
					putBack()
				} else {
					if _, err := n.Broker.Abandon(c.Context(), id, []meta.StorageID{state(t, n, id).Members[0].Storage}, false); err != nil {
						t.Fatal(err)
					}
					if r := brokertest.Repair(c, id, true); r.GivenUp != (tiering.OffsetRange{}) {
						t.Errorf("repair = %+v, want nothing given up", r)
					}
				}
				n.Archive(id, "d")
				want(t, n.Read(id, 0), "a", "b", "c", "d")
			})
		})
	}
}

func TestAbandonFindsTheManifestThatTheRowNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &brokertest.OmittingBucket{Bucket: mem.New("test")}
		o := nodetest.Options{Flags: []string{segmentsOnly, "--hibernate-after=1m"}}
		o.Bucket = b
		c := nodetest.Start(t, o)
		n := c.Nodes[0]
		id := brokertest.ThreeSegments(n)
		brokertest.AwaitHibernation(n, 3*time.Minute, id)
		base := newest(n, id)
		b.Hide(base.Key())
		startOf(t, n, id)
		if _, err := n.Broker.Abandon(c.Context(), id, lost(n, id), false); err != nil {
			t.Fatal(err)
		}
		if got := state(t, n, id).Base; got.Mark != base.Mark {
			t.Errorf("the shard goes on from mark %d, want %d", got.Mark, base.Mark)
		}
		want(t, n.Read(id, 0), "a", "b", "c")
	})
}
