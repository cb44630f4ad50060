package crc

import (
	"hash"
	"hash/crc32"
)

var table = crc32.MakeTable(crc32.Castagnoli)

// Sum is the checksum of b.
func Sum(b []byte) uint32 { return Update(0, b) }

// Update is the checksum of what has the checksum sum, and b behind it.
func Update(sum uint32, b []byte) uint32 { return crc32.Update(sum, table, b) }

// New is a running checksum.
func New() hash.Hash32 { return crc32.New(table) }

// Join is the checksum of two strings of bytes, one behind the other, made from theirs;
// n is the second one's length in bytes, at most 2^32-1. It takes some hundred
// nanoseconds, whatever n is.
//
// A checksum is the remainder of a polynomial over GF(2), so the first one's part in the
// whole is that remainder times x^8n. The identity is zlib's crc32_combine.
func Join(first, second uint32, n int) uint32 {
	for i := 0; n > 0; i, n = i+1, n>>1 {
		if n&1 != 0 {
			first = multiply(first, powers[i])
		}
	}
	return first ^ second
}

// one is the polynomial 1: the highest bit has the lowest power.
const one = 1 << 31

// powers has x^(8·2^i) at i: what 2^i bytes behind it multiply a remainder with.
var powers = func() (list [32]uint32) {
	p := uint32(one >> 8)
	for i := range list {
		list[i] = p
		p = multiply(p, p)
	}
	return list
}()

// multiply returns the remainder of a product.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31) // no branch: it could not be foreseen
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
