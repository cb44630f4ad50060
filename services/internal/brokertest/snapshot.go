package brokertest

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/snapshot"
	"github.com/varve-io/varve/services/servicetest"
)

// TakeSnapshot takes a snapshot and waits for its end.
func TakeSnapshot(t *testing.T, n *servicetest.Node) catalog.SnapshotRow {
	t.Helper()
	row, err := n.Broker.Snapshots().Take(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	for {
		time.Sleep(time.Second)
		rows, err := n.Catalog.Snapshots(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(rows, func(r catalog.SnapshotRow) bool { return r.ID == row.ID })
		if i < 0 || rows[i].State != catalog.SnapshotTaking {
			if i < 0 || rows[i].State != catalog.SnapshotKept {
				t.Fatalf("%+v", rows)
			}
			return rows[i]
		}
	}
}

// Undelete copies a stream out of a snapshot and returns its shard.
func Undelete(t *testing.T, n *servicetest.Node, s catalog.SnapshotRow, from, as string, replace bool) (meta.ShardID, error) {
	t.Helper()
	u := snapshot.Undelete{Snapshot: s.ID, Replace: replace, Request: "copy of " + from + " as " + as}
	u.Stream, _ = meta.ParseStreamName(from)
	u.As, _ = meta.ParseStreamName(as)
	for {
		is, err := n.Broker.Snapshots().Undelete(t.Context(), u)
		if err != nil || is.Done {
			return meta.ShardID{Stream: u.As, Incarnation: is.Incarnation}, err
		}
	}
}
