package restore

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// wantSnapshotToFail takes a snapshot, which must fail and leave the earlier ones as they are.
func wantSnapshotToFail(t *testing.T, n *servicetest.Node) {
	t.Helper()
	before := n.Keys("snapshots/")
	row, err := n.Broker.Snapshots().TakeAndWait(t.Context())
	if err != nil || row.State != catalog.SnapshotLeaving {
		t.Fatalf("state of the snapshot = %q, %v, want %q", row.State, err, catalog.SnapshotLeaving)
	}
	n.Eventually("the failed snapshot is removed", func() bool { return slices.Equal(n.Keys("snapshots/"), before) })
}

func TestSnapshotThatReadsBackCorruptIsNotKept(t *testing.T) {
	for name, op := range map[string]fault.Op{"part": fault.Get, "descriptor": fault.Load} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, servicetest.World{})
				id := n.Create("s")
				n.Append(id, "a")
				takeSnapshot(t, n)
				n.Faults.Inject(fault.Fault{Op: op, Key: "snapshots/", Corrupt: true, Times: -1})
				wantSnapshotToFail(t, n)
				n.Kill()
				n, _ = restored(t, options(t, n.Bucket))
				wantRecords(t, n, id, 0, "a")
			})
		})
	}
}

func TestSnapshotWithAnInvalidRowNeverGetsADescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := servicetest.StartCluster(t, 3, servicetest.Options{}, func(_ int, o *servicetest.Options) {
			o.Capture = func(_ context.Context, _ catalog.BrokerRow, ids []meta.ShardID) ([]broker.Captured, error) {
				withoutEpoch := catalog.Asleep(ids[0], meta.NewLineage(1, 0), 0, catalog.Base{})
				return []broker.Captured{{Row: withoutEpoch}}, nil
			}
		})
		_, n := emptyShardAndFollower(t, c)
		n.Faults.Watch(func(call fault.Call) {
			if call.Op == fault.Put && strings.HasPrefix(call.Key, "snapshots/") && !strings.HasSuffix(call.Key, ".part") {
				t.Errorf("%s was uploaded, want only parts", call.Key)
			}
		})
		wantSnapshotToFail(t, n)
	})
}
