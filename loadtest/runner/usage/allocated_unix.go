//go:build unix

package usage

import (
	"io/fs"
	"syscall"
)

// allocated returns the disk space that a file uses.
func allocated(info fs.FileInfo) uint64 { return 512 * uint64(info.Sys().(*syscall.Stat_t).Blocks) }
