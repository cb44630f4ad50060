//go:build linux

package main

import (
	"context"
	"errors"
	"io"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/varve-io/varve/wal/vfs"
)

// handle is an open file. It goes on when the file is renamed or removed.
type handle struct{ vfs.File }

// describe fills in what fstat(2) tells, but for the times.
func (h *handle) describe(out *fuse.Attr) syscall.Errno {
	size, err := h.Size()
	if err != nil {
		return errno(err)
	}
	allocated, err := h.Allocated()
	out.Mode, out.Blksize, out.Nlink = fuse.S_IFREG|0o600, block, 1
	out.Size, out.Blocks = uint64(size), uint64(allocated)/512
	return errno(err)
}

func (h *handle) Read(_ context.Context, into []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	n, err := h.ReadAt(into, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, errno(err)
	}
	return fuse.ReadResultData(into[:n]), 0
}

// Write may write a part; the next write says why.
func (h *handle) Write(_ context.Context, data []byte, off int64) (uint32, syscall.Errno) {
	n, err := h.WriteAt(data, off)
	if n > 0 {
		err = nil
	}
	return uint32(n), errno(err)
}

func (h *handle) Release(context.Context) syscall.Errno { return errno(h.Close()) }
