package crc

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

// Every length up to some rounds, at every alignment, and long ones.
func TestUpdateAgainstTheStandardLibrary(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	r, all := rand.New(source), make([]byte, 9<<20)
	_, _ = source.Read(all)
	for n := range 5000 {
		if n%50 == 49 {
			n = r.IntN(8 << 20)
		}
		at, before := r.IntN(1<<20), r.Uint32()
		b := all[at:][:n]
		if got, want := Update(before, b), crc32.Update(before, table, b); got != want {
			t.Fatalf("%d bytes at %d behind %08x sum to %08x, want %08x", n, at, before, got, want)
		}
	}
}

func BenchmarkSum(b *testing.B) {
	for _, n := range []int{1 << 10, 256 << 10, 8 << 20} {
		data := make([]byte, n)
		for i := range data {
			data[i] = byte(i)
		}
		run := func(name string, sum func([]byte) uint32) {
			b.Run(fmt.Sprint(n, "/", name), func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					sum(data)
				}
			})
		}
		run("ours", Sum)
		run("standard", func(b []byte) uint32 { return crc32.Checksum(b, table) })
	}
}
