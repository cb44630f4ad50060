//go:build unix && !linux

package cli

import "golang.org/x/sys/unix"

// unreadBytes uses the size that these systems report for either end of a pipe.
func unreadBytes(pipe int) int64 {
	var stat unix.Stat_t
	_ = unix.Fstat(pipe, &stat) // It does not fail for an open file.
	return stat.Size
}
