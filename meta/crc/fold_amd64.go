//go:build !purego

package crc

import "golang.org/x/sys/cpu"

const (
	foldBytes = 256 // that one round takes: four registers
	foldFrom  = 4 * foldBytes
)

var (
	canFold = cpu.X86.HasAVX512F && cpu.X86.HasAVX512VPCLMULQDQ && cpu.X86.HasSSE42
	// foldBy moves the two halves of 16 bytes foldBytes ahead: x^(2048+32) and x^(2048-32), a bit
	// further left, as the product of reflected numbers is a bit short.
	foldBy = [2]uint64{uint64(Join(one, 0, foldBytes+4)) << 1, uint64(Join(one, 0, foldBytes-4)) << 1}
)

// fold takes as much of b into a checksum as carry-less multiplication is faster for than the
// CRC32 instruction, and returns the rest (Gopal et al., "Fast CRC Computation for Generic
// Polynomials Using PCLMULQDQ Instruction", 2009).
func fold(sum uint32, b []byte) (uint32, []byte) {
	if !canFold || len(b) < foldFrom {
		return sum, b
	}
	whole := len(b) &^ (foldBytes - 1)
	return ^foldAVX512(^sum, b[:whole], &foldBy), b[whole:]
}

// foldAVX512 takes a multiple of foldBytes, at least two, into a remainder.
//
//go:noescape
func foldAVX512(remainder uint32, b []byte, by *[2]uint64) uint32
