package feature_test

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: Q4
func TestRecordWithTooManyHeadersDoesNotBlockAQueue(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		records := []batch.Record{{Value: []byte("a")}, {Value: []byte("b"), Headers: make([]batch.Header, batch.MaxHeaders+1)}, {Value: []byte("c")}}
		w.AppendBatch(w.shard(0), nodetest.Encode(t, batch.Zstd, records...))
		w.add(0, "d")
		w.ok(w.Ack(w.ctx, w.expect("a#1 c#1 d#1")...))
		w.Settle()
		if l := w.letters(); len(l) != 1 || string(l[0].Value) != "b" || l[0].Offset != 1 || !strings.Contains(l[0].Reason, "too many headers") {
			t.Fatalf("dead letters = %v, want b", l)
		}
		_, err := w.RedriveAll(w.ctx)
		w.ok(err)
		w.expect("b#1")
	})
}
