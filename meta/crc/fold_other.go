//go:build !amd64 || purego

package crc

// fold leaves all to the standard library.
func fold(sum uint32, b []byte) (uint32, []byte) { return sum, b }
