//go:build unix

package certs

import (
	"os"
	"syscall"
)

// keepOwner gives a file the owner of the one that it replaces, so that a server can still read a
// key that root has renewed.
func keepOwner(f *os.File, old os.FileInfo) {
	if stat, ok := old.Sys().(*syscall.Stat_t); ok {
		_ = f.Chown(int(stat.Uid), int(stat.Gid)) // Only root may do this; other users own the new file.
	}
}
