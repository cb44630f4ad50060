package edge_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
)

// Rows: Q4
func TestRecordWithTooManyHeadersDoesNotBlockAQueue(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		records := []batch.Record{{Value: []byte("a")}, {Value: []byte("b"), Headers: make([]batch.Header, batch.MaxHeaders+1)}, {Value: []byte("c")}}
		data, err := new(batch.Codec).Encode(records, batch.Zstd, batch.NoProducer())
		w.ok(err)
		_, err = w.Send(w.ctx, w.shard(0), broker.Append{Batch: data})
		w.ok(err)
		w.add(0, "d")
		w.ok(w.Ack(w.ctx, w.expect("a#1 c#1 d#1")...))
		time.Sleep(5 * time.Second)
		if l := w.letters(); len(l) != 1 || string(l[0].Value) != "b" || l[0].Offset != 1 || !strings.Contains(l[0].Reason, "too many headers") {
			t.Fatalf("dead letters = %v, want b", l)
		}
		_, err = w.RedriveAll(w.ctx)
		w.ok(err)
		w.expect("b#1")
	})
}
