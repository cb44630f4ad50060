//go:build !race

package transaction_test

import (
	"testing"

	"github.com/varve-io/varve/services/internal/nodetest"
	"github.com/varve-io/varve/services/internal/participant"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// It runs over a thousand transactions, which takes minutes with the race detector. Rows: X11
func TestManyAbortsLeaveTheStateAndStayHidden(t *testing.T) {
	run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=1m", "--shared-below=0"}}, func(t *testing.T, w world) {
		id := w.Create("n/a", 1)[0]
		w.abort("x", "n/a")
		heal := w.Leader(id).Faults.Inject(fault.Fault{Op: fault.Put, Key: "/n/a", Times: -1, Before: bucket.ErrDenied})
		unreached := w.Snapshot() // A restore takes the shard's newest state, which needs the later chunk.
		heal()
		if list, err := w.client.Snapshots(w.Context(), unreached); err != nil || list[0].GetMissing() != 1 {
			t.Fatalf("snapshots = %v, %v, want one that lacks the shard", list, err)
		}
		for i := range participant.ChunkRanges + 10 {
			if w.abort("x", "n/a"); i == 500 {
				w.commit("1", "n/a")
			}
		}
		w.Eventually("the ranges are in a chunk", func() bool {
			p, _ := w.Leader(id).Broker.Positions(w.Context(), id, "")
			return p.Transactions.HasChunks()
		})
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
