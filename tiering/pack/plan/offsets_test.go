package plan

import (
	"math/rand/v2"
	"testing"

	"github.com/varve-io/varve/meta"
)

func TestOffsetsAgreeWithABitSet(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	bitsOf := func(r Range) (bits uint32) {
		for o := r.First; o < r.Next; o++ {
			bits |= 1 << o
		}
		return bits
	}
	var set offsets
	var want uint32
	for range 20000 {
		r := Range{meta.Offset(random.IntN(16)), meta.Offset(random.IntN(16))}
		if random.IntN(2) == 0 {
			set.add(r)
			want |= bitsOf(r)
		} else {
			if got, had := set.remove(r), want&bitsOf(r) != 0; got != had {
				t.Fatalf("remove(%v) from %016b = %v, want %v", r, want, got, had)
			}
			want &^= bitsOf(r)
		}
		var got uint32
		for i, r := range set {
			if got |= bitsOf(r); r.First >= r.Next || i > 0 && set[i-1].Next > r.First {
				t.Fatalf("ranges %v, want them ascending, disjoint and not empty", set)
			}
		}
		if got != want {
			t.Fatalf("after %v the set is %016b, want %016b", r, got, want)
		}
	}
}
