package compaction

import (
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/tiering"
)

// Rows: K2
func TestADeleterRemovesTheSameValuesWithAnyMemory(t *testing.T) {
	const keys, stable = 150, 300
	s := newShard(t, new(batch.Codec))
	var values, later []string
	var want []int64
	for i := range int64(keys) {
		values = append(values, fmt.Sprint(i, "=old"))
		if i%3 == 0 {
			later, want = append(later, fmt.Sprint(i, "=new")), append(want, i)
		} else {
			later = append(later, fmt.Sprint(i))
		}
	}
	s.put(values...)
	s.put(later...)
	s.put("0") // This one is not stable.
	read := func(first, next meta.Offset) iter.Seq2[entry.Entry, error] {
		return s.store.Batches(t.Context(), s.manifest, tiering.OffsetRange{First: first, Next: next})
	}
	for _, memory := range []int{1, 1000, 0} {
		left, err := Deleter{Codec: s.codec, KeyBytes: memory, Stable: stable}.Apply(read(0, keys), read(keys, stable+1))
		s.must(err)
		var got []int64
		for e, err := range left {
			s.must(err)
			s.must(s.codec.Views(e.Payload, func(r *batch.View) bool {
				got = append(got, r.Offset)
				return true
			}))
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %d bytes for keys: offsets = %v, want %v", memory, got, want)
		}
	}
}
