package crc

import (
	"math/rand/v2"
	"testing"
)

// The slow twin goes through all bytes.
func TestJoinIsTheSumOfTheWhole(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{0, 1, 2, 3, 7, 8, 255, 256, 4096, 65535, 1 << 20, 5<<20 + 3} {
		for _, m := range []int{0, 1, 21, 56, 1000} {
			b := make([]byte, m+n)
			for i := range b {
				b[i] = byte(rng.Uint32())
			}
			if got, want := Join(Sum(b[:m]), Sum(b[m:]), n), Sum(b); got != want {
				t.Errorf("%d and %d bytes: %08x, want %08x", m, n, got, want)
			}
			if got, want := Update(Sum(b[:m]), b[m:]), Sum(b); got != want {
				t.Errorf("%d bytes, then %d: %08x, want %08x", m, n, got, want)
			}
		}
	}
}
