package feature_test

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestGoReadsFullPagesBackwardsAcrossGaps(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "trimmed", "a", "b", "c", "d")
		abort := errors.New("abort")
		if err := w.client.Transact(w.ctx, func(tx *sdk.Tx) error {
			w.ok(tx.Append(w.ctx, jobsStream, make([]sdk.Record, 20)...))
			return abort
		}); !errors.Is(err, abort) {
			t.Fatalf("the transaction ended with %v, want its abort", err)
		}
		w.add(0, "e")
		shard := sdk.Shard{Stream: jobsStream}
		_, err := w.client.Trim(w.ctx, shard, 1)
		w.ok(err)
		w.Settle()
		before := uint64(math.MaxUint64)
		for _, want := range []string{"e d", "c b", "a", ""} {
			page, err := w.client.ReadBackwards(w.ctx, shard, before, 2)
			var got []string
			for _, r := range page {
				got, before = append(got, string(r.Value)), r.Offset
			}
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("page = %q, %v, want %q", got, err, want)
			}
		}
	})
}
