package restore_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// wantSnapshotToFail takes a snapshot, which must fail and leave the earlier ones as they are.
func wantSnapshotToFail(t *testing.T, n *nodetest.Node) {
	t.Helper()
	before := n.Cluster().Keys("snapshots/")
	row, err := n.Broker.Snapshots().TakeAndWait(t.Context())
	if err != nil || row.State != catalog.SnapshotLeaving {
		t.Fatalf("state of the snapshot = %q, %v, want %q", row.State, err, catalog.SnapshotLeaving)
	}
	n.Cluster().Eventually("the failed snapshot is removed", func() bool { return slices.Equal(n.Cluster().Keys("snapshots/"), before) })
}

func TestSnapshotThatReadsBackCorruptIsNotKept(t *testing.T) {
	for name, op := range map[string]fault.Op{"part": fault.Get, "descriptor": fault.Load} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, nodetest.Options{})
				id := n.Create("s")
				n.Append(id, "a")
				takeSnapshot(t, n)
				n.Faults.Inject(fault.Fault{Op: op, Key: "snapshots/", Corrupt: true, Times: -1})
				wantSnapshotToFail(t, n)
				n.Kill()
				n, _ = restored(t, fromBucketOf(t, n))
				wantRecords(t, n, id, 0, "a")
			})
		})
	}
}

func TestSnapshotWithAnInvalidRowNeverGetsADescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		invalidRows := nodetest.TuneTransport(func(_ *nodetest.Node, peers *node.Transport) {
			peers.Capture = func(_ context.Context, _ catalog.BrokerRow, ids []meta.ShardID) ([]snapshot.Captured, error) {
				withoutEpoch := catalog.Asleep(ids[0], meta.NewLineage(1, 0), 0, catalog.Base{})
				return []snapshot.Captured{{Row: withoutEpoch}}, nil
			}
		})
		c := nodetest.Start(t, nodetest.Options{Brokers: 3, Tune: invalidRows})
		_, n := emptyShardAndFollower(t, c)
		n.Faults.Watch(func(call fault.Call) {
			if call.Op == fault.Put && strings.HasPrefix(call.Key, "snapshots/") && !strings.HasSuffix(call.Key, ".part") {
				t.Errorf("%s was uploaded, want only parts", call.Key)
			}
		})
		wantSnapshotToFail(t, n)
	})
}
