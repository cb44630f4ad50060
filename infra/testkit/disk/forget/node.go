//go:build linux

package main

import (
	"context"
	"errors"
	iofs "io/fs"
	"path"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/varve-io/varve/wal/vfs"
)

// node is a file or a directory, as the kernel knows it: nothing but a place in the
// tree, whose path go-fuse keeps.
type node struct {
	fs.Inode
	disk  vfs.FS
	delay *syncDelay
}

func (n *node) at(name string) string { return path.Join(n.Path(nil), name) }

// errno is what a system call would have said.
func errno(err error) syscall.Errno {
	var e syscall.Errno
	switch {
	case err == nil:
		return 0
	case errors.As(err, &e):
		return e
	case errors.Is(err, iofs.ErrNotExist):
		return syscall.ENOENT
	case errors.Is(err, iofs.ErrExist):
		return syscall.EEXIST
	default:
		return syscall.EIO
	}
}

const block = 4096

// describe fills in what stat(2) tells of a path.
func (n *node) describe(path string, out *fuse.Attr) syscall.Errno {
	info, err := n.disk.Stat(path)
	if err != nil {
		return errno(err)
	}
	at := info.ModTime()
	out.SetTimes(&at, &at, &at)
	if info.IsDir() {
		out.Mode, out.Blksize, out.Nlink = fuse.S_IFDIR|0o700, block, 1
		return 0
	}
	f, err := n.disk.OpenRead(path)
	if err != nil {
		return errno(err)
	}
	defer f.Close()
	return (&handle{f}).describe(out)
}

// child returns the node of a name, the one that the kernel has if there is one.
func (n *node) child(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	if e := n.describe(n.at(name), &out.Attr); e != 0 {
		return nil, e
	}
	if known := n.GetChild(name); known != nil {
		return known, 0
	}
	return n.NewInode(ctx, &node{disk: n.disk, delay: n.delay}, fs.StableAttr{Mode: out.Mode & syscall.S_IFMT}), 0
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.child(ctx, name, out)
}

// Getattr asks an open file, which may have no name any more, before the path.
func (n *node) Getattr(_ context.Context, f fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	e := n.describe(n.at(""), &out.Attr)
	if h, ok := f.(*handle); ok {
		return h.describe(&out.Attr)
	}
	return e
}

// Setattr changes the size; modes, owners and times are nobody's concern here.
func (n *node) Setattr(ctx context.Context, f fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	if size, ok := in.GetSize(); ok {
		h, open := f.(*handle)
		if !open {
			file, err := n.disk.Open(n.at(""))
			if err != nil {
				return errno(err)
			}
			defer file.Close()
			h = &handle{file}
		}
		if err := h.Truncate(int64(size)); err != nil {
			return errno(err)
		}
	}
	return n.Getattr(ctx, f, out)
}

func (n *node) Open(_ context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	open := n.disk.OpenRead
	if flags&syscall.O_ACCMODE != syscall.O_RDONLY {
		open = n.disk.Open
	}
	f, err := open(n.at(""))
	if err == nil && flags&syscall.O_TRUNC != 0 {
		err = f.Truncate(0)
	}
	if err != nil {
		return nil, 0, errno(err)
	}
	return &handle{f}, fuse.FOPEN_KEEP_CACHE, 0
}

func (n *node) Create(ctx context.Context, name string, _, _ uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	f, err := n.disk.Create(n.at(name))
	if err != nil {
		return nil, nil, 0, errno(err)
	}
	child, e := n.child(ctx, name, out)
	return child, &handle{f}, fuse.FOPEN_KEEP_CACHE, e
}

func (n *node) Mkdir(ctx context.Context, name string, _ uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	if err := n.disk.MkdirAll(n.at(name)); err != nil {
		return nil, errno(err)
	}
	return n.child(ctx, name, out)
}

func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	return errno(n.disk.Remove(n.at(name)))
}

func (n *node) Rmdir(_ context.Context, name string) syscall.Errno {
	return errno(n.disk.Remove(n.at(name)))
}

func (n *node) Rename(_ context.Context, name string, to fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	if flags != 0 {
		return syscall.EINVAL
	}
	return errno(n.disk.Rename(n.at(name), to.(*node).at(newName)))
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	names, err := n.disk.List(n.at(""))
	if err != nil {
		return nil, errno(err)
	}
	entries := make([]fuse.DirEntry, 0, len(names))
	for _, name := range names {
		var a fuse.Attr
		if n.describe(n.at(name), &a) != 0 {
			continue // removed meanwhile
		}
		entries = append(entries, fuse.DirEntry{Name: name, Mode: a.Mode})
	}
	return fs.NewListDirStream(entries), 0
}

// Fsync makes the names in a directory durable; files have handles for it.
func (n *node) Fsync(ctx context.Context, f fs.FileHandle, flags uint32) syscall.Errno {
	n.delay.wait()
	if h, ok := f.(*handle); ok {
		return errno(h.Sync())
	}
	return errno(n.disk.SyncDir(n.at("")))
}

func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	free, err := n.disk.Free("")
	if err != nil {
		return errno(err)
	}
	out.Bsize, out.Frsize, out.NameLen = block, block, 255
	out.Bfree, out.Bavail = free/block, free/block
	out.Blocks = out.Bfree + 1
	return 0
}
