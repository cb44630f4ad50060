package brokertest

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
)

// Undelete copies a stream out of a snapshot and returns its shard.
func Undelete(t *testing.T, b *broker.Broker, s catalog.SnapshotRow, from, as string, replace bool) (meta.ShardID, error) {
	t.Helper()
	u := snapshot.Undelete{Snapshot: s.ID, Replace: replace, Request: "copy of " + from + " as " + as}
	u.Stream, _ = meta.ParseStreamName(from)
	u.As, _ = meta.ParseStreamName(as)
	for {
		is, err := b.Snapshots().Undelete(t.Context(), u)
		if err != nil || is.Done {
			return meta.ShardID{Stream: u.As, Incarnation: is.Incarnation}, err
		}
	}
}

// TakeSnapshot takes a snapshot, and fails the test unless it is kept.
func TakeSnapshot(t *testing.T, b *broker.Broker, cat *catalog.Catalog) catalog.SnapshotRow {
	t.Helper()
	row, err := b.Snapshots().Take(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	Await(t, time.Hour, "the snapshot to be kept", func() bool {
		rows, err := cat.Snapshots().List(t.Context())
		i := slices.IndexFunc(rows, func(r catalog.SnapshotRow) bool { return r.ID == row.ID })
		if i < 0 || rows[i].State == catalog.SnapshotLeaving {
			t.Fatalf("snapshots = %+v, %v; want %v to be kept", rows, err, row.ID)
		}
		row = rows[i]
		return row.State == catalog.SnapshotKept
	})
	return row
}
