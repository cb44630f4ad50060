package vfstest

import (
	"bytes"
	"io"
	"io/fs"
	"iter"
	"maps"
	"math/bits"
	"slices"
	"syscall"

	"github.com/varve-io/varve/wal/vfs"
)

const pageSize = 4096

// content is sparse file content. Pages are never changed in place, so contents
// may share them.
type content struct {
	size  int64
	pages map[int64][]byte // Without zeroes that were appended, which is most of a log file.
	used  map[int64]uint64 // A bit for each page that takes space, in words of 64.
}

func (c *content) bytes() (n int64) {
	for _, word := range c.used {
		n += int64(bits.OnesCount64(word)) * pageSize
	}
	return n
}

func (c *content) clone() content {
	return content{size: c.size, pages: maps.Clone(c.pages), used: maps.Clone(c.used)}
}

// pageBits yields the words of content.used that a range of bytes touches, each with a mask of its pages.
func pageBits(off, n int64) iter.Seq2[int64, uint64] {
	return func(yield func(int64, uint64) bool) {
		for page, end := off/pageSize, (off+n+pageSize-1)/pageSize; page < end && n > 0; {
			count := min(end-page, 64-page%64)
			if !yield(page/64, (1<<count-1)<<(page%64)) {
				return
			}
			page += count
		}
	}
}

func (c *content) readAt(p []byte, off int64) int {
	if off >= c.size {
		return 0
	}
	p = p[:min(int64(len(p)), c.size-off)]
	for n := 0; n < len(p); {
		at := off + int64(n)
		in := at % pageSize
		part := p[n:min(len(p), n+int(pageSize-in))]
		if page := c.pages[at/pageSize]; page != nil {
			copy(part, page[in:])
		} else {
			clear(part)
		}
		n += len(part)
	}
	return len(p)
}

func (c *content) writeAt(p []byte, off int64) {
	if c.pages == nil {
		c.pages, c.used = map[int64][]byte{}, map[int64]uint64{}
	}
	for word, mask := range pageBits(off, int64(len(p))) {
		c.used[word] |= mask
	}
	unchanged := off >= c.size && len(p) > 0 && &p[0] == &zeroes[0] // A hole reads as zeroes.
	for n := 0; n < len(p) && !unchanged; {
		at := off + int64(n)
		in := at % pageSize
		part := p[n:min(len(p), n+int(pageSize-in))]
		c.pages[at/pageSize] = overlay(c.pages[at/pageSize], part, in)
		n += len(part)
	}
	c.size = max(c.size, off+int64(len(p)))
}

// zeroes stand for all pages and small writes of nothing else: logs have many.
var zeroes [64 << 10]byte

func keep(p []byte) []byte {
	// The race detector does not instrument Count. With Equal, filling log files would take most of a test's time.
	if len(p) <= len(zeroes) && bytes.Count(p, zeroes[:1]) == len(p) {
		return zeroes[:len(p)]
	}
	return bytes.Clone(p)
}

// overlay returns a page, or a hole, with part written over it at in.
func overlay(page, part []byte, in int64) []byte {
	if len(part) == pageSize {
		return keep(part)
	}
	fresh := make([]byte, pageSize)
	copy(fresh, page)
	copy(fresh[in:], part)
	return fresh
}

func (c *content) truncate(size int64) {
	if size < c.size {
		maps.DeleteFunc(c.pages, func(i int64, _ []byte) bool { return i*pageSize >= size })
		firstFree := (size + pageSize - 1) / pageSize
		for word := range c.used {
			c.used[word] &= 1<<max(0, firstFree-word*64) - 1
		}
		if in := size % pageSize; in != 0 && c.pages[size/pageSize] != nil {
			page := make([]byte, pageSize)
			copy(page, c.pages[size/pageSize][:in])
			c.pages[size/pageSize] = page
		}
	}
	c.size = size
}

// newPages counts the pages that a write would add.
func (c *content) newPages(off, n int64) int64 {
	var count int64
	for word, mask := range pageBits(off, n) {
		count += int64(bits.OnesCount64(mask &^ c.used[word]))
	}
	return count
}

// dataOp is one change of a file's content that is not durable yet.
type dataOp struct {
	off  int64
	data []byte // nil: truncate to off
}

func (o *dataOp) apply(c *content) {
	if o.data == nil {
		c.truncate(o.off)
		return
	}
	c.writeAt(o.data, o.off)
}

type memFile struct {
	m      *Mem
	n      *node
	name   string
	write  bool
	closed bool // guarded by m.mu
}

// open makes a handle. The caller holds mu.
func (m *Mem) open(name string, n *node, write bool) vfs.File {
	n.opens++
	return &memFile{m: m, n: n, name: name, write: write}
}

// enter takes the lock and checks the handle; the caller unlocks.
func (f *memFile) enter(op string, write bool) error {
	f.m.mu.Lock()
	switch {
	case f.closed:
		return fail(op, f.name, fs.ErrClosed)
	case write && !f.write:
		return fail(op, f.name, syscall.EBADF)
	}
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	err := f.enter("read", false)
	defer f.m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, fail("read", f.name, syscall.EINVAL)
	}
	n := f.n.data.readAt(p, off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	err := f.enter("write", true)
	defer f.m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, fail("write", f.name, syscall.EINVAL)
	}
	full := len(p)
	for f.m.limit > 0 && len(p) > 0 {
		add := f.n.data.newPages(off, int64(len(p))) * pageSize
		if add == 0 || f.m.used+add <= f.m.limit {
			break
		}
		// Give up the last page of the write, then the one before, until it fits.
		end := off + int64(len(p))
		p = p[:max(0, (end-1)/pageSize*pageSize-off)]
	}
	if len(p) > 0 {
		f.m.used += f.n.data.newPages(off, int64(len(p))) * pageSize
		f.change(dataOp{off: off, data: keep(p)})
	}
	if len(p) < full {
		return len(p), fail("write", f.name, syscall.ENOSPC)
	}
	return full, nil
}

func (f *memFile) WriteAll(buffers [][]byte, off int64) error {
	_, err := f.WriteAt(slices.Concat(buffers...), off)
	return err
}

// change applies an op to what the process sees and notes it. The caller holds mu.
func (f *memFile) change(o dataOp) {
	o.apply(&f.n.data)
	f.n.pending = append(f.n.pending, o)
	f.m.touch(f.n)
}

func (f *memFile) Truncate(size int64) error {
	err := f.enter("truncate", true)
	defer f.m.mu.Unlock()
	if err != nil {
		return err
	}
	if size < 0 {
		return fail("truncate", f.name, syscall.EINVAL)
	}
	before := f.n.data.bytes()
	f.change(dataOp{off: size})
	f.m.used += f.n.data.bytes() - before
	return nil
}

func (f *memFile) Sync() error {
	err := f.enter("sync", false)
	defer f.m.mu.Unlock()
	if err != nil {
		return err
	}
	for i := range f.n.pending {
		f.n.pending[i].apply(&f.n.disk)
	}
	f.n.pending = nil
	return nil
}

// FailSync does to this file what a failed fsync does: everything not yet synced
// stays readable and counts as clean, so a later Sync succeeds without it and a
// power cut takes it. [Fault] calls it.
func (f *memFile) FailSync() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.n.pending = nil
}

func (f *memFile) Size() (int64, error) {
	err := f.enter("size", false)
	defer f.m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	return f.n.data.size, nil
}

func (f *memFile) Allocated() (int64, error) {
	err := f.enter("allocated", false)
	defer f.m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	return f.n.data.bytes(), nil
}

func (f *memFile) Close() error {
	err := f.enter("close", false)
	defer f.m.mu.Unlock()
	if err != nil {
		return err
	}
	f.closed = true
	f.n.opens--
	f.m.drop(f.n)
	return nil
}
