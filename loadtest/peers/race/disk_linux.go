package main

import (
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/wal/vfs"
)

// uncache frees the pages of a file of the system's for the next write, as Varve's bucket does.
func uncache(f vfs.File) {
	_ = unix.Fadvise(int(f.(interface{ Fd() uintptr }).Fd()), 0, 0, unix.FADV_DONTNEED) // it is only advice
}
