package etcdkv

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
)

const (
	// dataAhead is how much is allocated beyond the used part of the data file.
	dataAhead = 8 << 20
	// workingSpace is the free space below which a disk counts as full.
	workingSpace = 4 << 20
	// reserveStep is how much the reserve releases at a time. It is enough for XFS to create a file.
	reserveStep = 512 << 10
)

// reserve holds disk space for a member. Most of it is in one file. Space that is merely released
// goes to whatever fills the disk, so it is moved into etcd's files before they need it.
type reserve struct {
	dir            string // The folder "member".
	least, segment int64  // See [Options.ReserveBytes] and [Options.SegmentBytes].

	inUse atomic.Bool // The disk is full, or has no space to complete the reserve.

	mu sync.Mutex // Held while space is moved.
}

func noSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

func (r *reserve) path() string { return filepath.Join(r.dir, "reserve") }

// held returns the size of the reserve's file.
func (r *reserve) held() int64 {
	info, err := os.Stat(r.path())
	if err != nil {
		return 0
	}
	return info.Size()
}

// prepare allocates what a member with a data file of some size writes next, and leaves some bytes free for a
// new file. It returns false if the disk and the reserve together are too small for that. Other errors are left
// for etcd to find, and a file system that cannot allocate ahead has no reserve.
func (r *reserve) prepare(dataBytes, free int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if sparse(r.path()) { // The file system only pretends to allocate, as ZFS does.
		r.inUse.Store(false)
		return true
	}
	dataBytes = (dataBytes>>20 + 1) << 20
	// etcd makes its next log files under these two names, and keeps a file that exists.
	// The last write to a log file goes beyond the size of a segment.
	logDir := filepath.Join(r.dir, "wal")
	ok := r.grow(filepath.Join(logDir, "0.tmp"), os.O_CREATE, 2*r.segment) && r.grow(filepath.Join(logDir, "1.tmp"), os.O_CREATE, 2*r.segment)
	if logs, _ := logFiles(logDir); len(logs) > 0 {
		ok = ok && r.grow(slices.Max(logs), 0, 2*r.segment)
	}
	ok = ok && r.grow(filepath.Join(r.dir, "snap", "db"), 0, dataBytes+dataAhead)
	r.inUse.Store(!ok || !r.balance(r.least+dataBytes/8))
	return ok && r.makeFree(free)
}

// grow allocates the first bytes of one of etcd's files, from the reserve if necessary.
func (r *reserve) grow(path string, flag int, bytes int64) bool {
	for noSpace(allocatePath(path, flag, bytes, false)) {
		if !r.release() {
			return false
		}
	}
	return true
}

// makeFree releases space until the disk has some bytes free.
func (r *reserve) makeFree(bytes int64) bool {
	for {
		if free, err := freeSpace(r.dir); err != nil || free >= bytes || r.fits(bytes) {
			return true
		}
		if !r.release() {
			return false
		}
	}
}

// fits tries to store a file. The free space leaves out the blocks that only root may use.
func (r *reserve) fits(bytes int64) bool {
	path := r.path() + ".tmp"
	return errors.Join(allocatePath(path, os.O_CREATE|os.O_TRUNC, bytes, true), os.Remove(path)) == nil
}

func (r *reserve) release() bool {
	held := r.held()
	return held > 0 && r.shrink(max(0, held-reserveStep)) == nil
}

func (r *reserve) shrink(bytes int64) error {
	f, err := os.OpenFile(r.path(), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	// A file system with a journal reuses the blocks only after a sync.
	return errors.Join(f.Truncate(bytes), f.Sync(), f.Close())
}

// balance brings the reserve's file as close to a size as leaves the working space free, and reports whether
// both fit. It gives at most a quarter for the working space, because other programs can take that.
func (r *reserve) balance(want int64) bool {
	free, err := freeSpace(r.dir)
	if err != nil {
		return true
	}
	held := r.held()
	size := min(want, max(held+free-workingSpace, min(held, want/4*3)))
	if size < held {
		err = r.shrink(size)
	} else if size > held {
		err = allocatePath(r.path(), os.O_CREATE, size, true)
	}
	return size == want && !noSpace(err)
}

func allocatePath(path string, flag int, bytes int64, extend bool) error {
	f, err := os.OpenFile(path, os.O_WRONLY|flag, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(allocate(f, bytes, extend), f.Close())
}
