package tiering

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func TestASalvagerVerifiesEveryRangeOfASegment(t *testing.T) { synctest.Test(t, verifiesEveryRange) }

func verifiesEveryRange(t *testing.T) {
	w := newWorld(t, func(o *Options) { o.BlockSize = 100_000 })
	w.append(2*bulkRange/300 + 1000)
	w.archive()
	ref := w.manifest.Segments[0]
	intact := func() bool {
		v := NewSalvager(w.s)
		defer v.Close()
		intact, err := v.SegmentsIntact(t.Context(), w.manifest)
		if err != nil {
			t.Fatal(err)
		}
		return intact
	}
	before, want := w.s.Stats().Gets, uint64(ref.Size/bulkRange+2) // The index takes a request of its own.
	if sound, got := intact(), w.s.Stats().Gets-before; !sound || got != want {
		t.Errorf("intact = %t after %d requests, want true after %d", sound, got, want)
	}
	for _, at := range []int64{0, bulkRange - 1, bulkRange, 2 * bulkRange, ref.IndexAt - 1, ref.Size - 1} {
		flip := func(b []byte) []byte {
			b[at] ^= 1
			return b
		}
		if w.overwrite(ref.Key, flip); intact() {
			t.Errorf("the segment is intact with a flipped bit at %d, want it damaged", at)
		}
		w.overwrite(ref.Key, flip)
	}
}

func TestASalvagerDoesNotTakeAnOutageForDamage(t *testing.T) {
	for _, batches := range []int{1, bulkRange/300 + 1000} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, func(o *Options) { o.FetchFor = 10 * time.Millisecond })
			w.append(batches)
			w.archive()
			w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Before: bucket.ErrUnavailable})
			v := NewSalvager(w.s)
			defer v.Close()
			if _, err := v.SegmentsIntact(t.Context(), w.manifest); !errors.Is(err, meta.ErrUnavailable) || missingOrCorrupt(err) {
				t.Errorf("verifying %d batches: %v, want only that the bucket is unavailable", batches, err)
			}
		})
	}
}
