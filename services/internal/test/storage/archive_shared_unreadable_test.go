package storage_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// refuseNewestPack makes the bucket refuse reads of the pack that was uploaded last.
func refuseNewestPack(n *nodetest.Node) (key string, allow func()) {
	key = slices.Max(n.Cluster().Keys(pack.Prefix(1, pack.Uploaded)))
	return key, n.Faults.Inject(fault.Fault{Op: fault.Get, Key: key, Before: bucket.ErrDenied, Times: -1})
}

// A record has reached a pack but not the disk, and the bucket then refuses that pack.
//
// Rows: S10
func TestARefusedPackStopsWhatWouldGiveUpItsRecords(t *testing.T) {
	for name, try := range map[string]func(*testing.T, *nodetest.Node, meta.ShardID) error{
		"succession": func(_ *testing.T, n *nodetest.Node, id meta.ShardID) error {
			_, err := n.Broker.Lead(n.Cluster().Context(), id)
			return err
		},
		"abandon": func(t *testing.T, n *nodetest.Node, id meta.ShardID) error {
			_, err := n.Broker.Abandon(n.Cluster().Context(), id, []meta.StorageID{brokertest.Row(t, n, id).Members[0].Storage}, false)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startSlicing(t, options(1, "--fsync=periodic"))
				id := n.Create("logs/app")
				n.Archive(id, "a")
				time.Sleep(5 * time.Second)
				disk := n.Disk.CrashClone(vfstest.CrashOptions{Data: vfstest.KeepAll, Names: vfstest.KeepAll})
				n.Archive(id, "b")
				n.PowerCut(vfstest.CrashOptions{})
				key, allow := refuseNewestPack(n)
				n.StartOn(disk)
				if err := try(t, n, id); err == nil || !strings.Contains(err.Error(), key) {
					t.Errorf("error = %v, want one that names %s", err, key)
				}
				if row, err := n.Broker.Snapshots().TakeAndWait(t.Context()); err != nil || row.State != catalog.SnapshotLeaving {
					t.Errorf("snapshot = %+v (error %v), want one that has failed", row, err)
				}
				allow()
				time.Sleep(time.Minute)
				n.Archive(id, "c")
				brokertest.Want(t, n.Read(id, 0), "a", "b", "c")
			})
		})
	}
}

func TestARefusedPackIsNotTakenForALostManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSlicing(t, options(1, "--hibernate-after=1m"))
		id := n.Create("logs/app")
		n.Archive(id, "a")
		brokertest.AwaitHibernation(n, 3*time.Minute, id)
		n.Kill()
		_, allow := refuseNewestPack(n)
		n.Start()
		_, err := n.TryRead(n.Cluster().Context(), id, 0)
		if !errors.Is(err, bucket.ErrRefused) || errors.Is(err, meta.ErrCorrupt) || errors.Is(err, meta.ErrNotFound) {
			t.Errorf("read: error = %v, want only the refusal", err)
		}
		allow()
		time.Sleep(time.Minute)
		brokertest.Want(t, n.Read(id, 0), "a")
	})
}
