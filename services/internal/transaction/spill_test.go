//go:build !race

package transaction_test

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/nodetest"
	"github.com/varve-io/varve/services/internal/participant"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The tests of this file run over a thousand transactions, which takes minutes with the race detector.

// spill aborts transactions until a shard has a chunk, and commits a value between them.
func (w world) spill(id meta.ShardID, value string) {
	for i := range participant.ChunkRanges + 10 {
		if w.abort("x", id.Stream.String()); i == 500 {
			w.commit(value, id.Stream.String())
		}
	}
	w.Eventually("the ranges are in a chunk", func() bool {
		p, _ := w.Leader(id).Broker.Positions(w.Context(), id, "")
		return p.Transactions.HasChunks()
	})
}

// snapshotWithout takes a snapshot that cannot capture a shard of n/a. A restore takes that shard's newest state.
func (w world) snapshotWithout(id meta.ShardID) string {
	w.abort("x", "n/a")
	heal := w.Leader(id).Faults.Inject(fault.Fault{Op: fault.Put, Key: "/n/a", Times: -1, Before: bucket.ErrDenied})
	defer heal()
	snapshot := w.Snapshot()
	if list, err := w.client.Snapshots(w.Context(), snapshot); err != nil || list[0].GetMissing() != 1 {
		w.T.Fatalf("snapshots = %v, %v, want one that lacks the shard", list, err)
	}
	return snapshot
}

// Rows: X11
func TestARestoreDoesNotTakeChunksThatAnEarlierOneDiscarded(t *testing.T) {
	run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--snapshot-every=0"}}, func(_ *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		before := w.Snapshot()
		w.spill(id, "discarded")
		w, _ = w.restored(before)
		w.spill(id, "1")
		w.Snapshot()
		w, _ = w.restored(w.snapshotWithout(id))
		w.want("n/a", "1")
	})
}

// Rows: X11
func TestManyAbortsLeaveTheStateAndStayHidden(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=1m", "--shared-below=0"}}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		unreached := w.snapshotWithout(id)
		w.spill(id, "1")
		w.want("n/a", "1")
		w.AwaitHibernation(id)
		w.want("n/a", "1")
		snapshot := w.Snapshot()
		for _, from := range []string{"", snapshot, unreached} {
			c, _ := w.restored(from)
			c.want("n/a", "1")
		}
		w.Delete(id)
		w.undelete(snapshot, "n/a", "n/b")
		w.want("n/b", "1")
		if _, err := w.Any().Catalog.Stream(w.Context(), participant.ChunkStream(id)); err == nil {
			t.Error("the chunks have outlived their stream")
		}
	})
}
