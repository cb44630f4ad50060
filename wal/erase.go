package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"sort"

	"github.com/varve-io/varve/wal/frame"
	"github.com/varve-io/varve/wal/vfs"
)

const (
	eraseStep = 256 << 10 // bytes overwritten while the writer is kept out of a file
	eraseSync = 1 << 20   // bytes between two syncs, since a commit waits behind them
)

// Erase removes from the directory every byte of the shards whose [Forget] was appended
// before the call. It writes a checkpoint, as [Log.Checkpoint] does with capture, and then
// overwrites with zeroes everything in the log files that the checkpoint does not need:
// dead frames, free files, and what an earlier use left in the unwritten part of a file.
// It needs no free space in the log and runs beside appends, reads and checkpoints.
func (l *Log) Erase(ctx context.Context, capture func(yield func(ShardNumber, []byte) bool)) error {
	return l.erase(ctx, capture, false)
}

// EraseForgotten is [Log.Erase] that leaves out what was written after the last frame of a
// forgotten shard. A busy log has overwritten much of itself by then.
func (l *Log) EraseForgotten(ctx context.Context, capture func(yield func(ShardNumber, []byte) bool)) error {
	return l.erase(ctx, capture, true)
}

func (l *Log) erase(ctx context.Context, capture func(yield func(ShardNumber, []byte) bool), onlyForgotten bool) error {
	// The forgotten shards' last frames must lie before the checkpoint's replay position.
	if err := l.settle(ctx); err != nil {
		return err
	}
	c, err := l.takeCheckpoint(ctx, capture)
	if err != nil {
		return err
	}
	if c.unpruned != nil {
		return c.unpruned
	}
	if err := l.folder.fs.SyncDir(l.checkpoints.dir); err != nil {
		return fmt.Errorf("syncing the removal of old checkpoints: %w", err)
	}
	e := &eraser{l: l, replay: c.mark.replay, spareFrom: math.MaxUint64, buf: make([]byte, eraseStep)}
	for _, s := range c.sections {
		e.keep = append(e.keep, s.Extents...)
	}
	e.keep = disjoint(e.keep)
	l.mu.Lock()
	files := slices.Concat(l.index.files, l.space.free, l.space.stale, []*logFile{l.space.next, l.space.preparing})
	if onlyForgotten {
		e.spareFrom = l.forgottenBelow
	}
	l.mu.Unlock()
	for _, f := range files {
		if f == nil {
			continue
		}
		if err := e.file(ctx, f); err != nil {
			return fmt.Errorf("erasing deleted records in log file %s: %w", f.name, err)
		}
	}
	return nil
}

// disjoint sorts extents by position and merges those that share bytes.
func disjoint(extents []Extent) []Extent {
	slices.SortFunc(extents, func(a, b Extent) int { return cmp.Compare(a.Position, b.Position) })
	merged := extents[:0]
	for _, e := range extents {
		if n := len(merged); n > 0 && e.Position < merged[n-1].End() {
			last := &merged[n-1]
			last.Bytes = uint32(max(last.End(), e.End()) - last.Position)
			continue
		}
		merged = append(merged, e)
	}
	return merged
}

// eraser is one run of [Log.Erase]. Before the replay position, a later checkpoint and the
// index reference only bytes that this checkpoint references, so keep stays sufficient.
type eraser struct {
	l      *Log
	replay Position
	keep   []Extent // sorted and disjoint
	buf    []byte

	spareFrom Position // What was written at this position or later need not be erased.
}

// spares reports whether all of a range of a file was written at spareFrom or later. That stays
// true when the file is used again.
func (e *eraser) spares(f *logFile, at, n int64) bool {
	f.writing.Lock()
	defer f.writing.Unlock()
	from := f.writtenFrom + Position(at)
	return from >= e.spareFrom && from+Position(n) <= f.written
}

// file erases one file. It uses a descriptor of its own, so that the file may be removed
// meanwhile and a sync here cannot consume an error that the writer must see.
func (e *eraser) file(ctx context.Context, f *logFile) error {
	out, err := e.l.folder.fs.Open(path.Join(e.l.folder.dir, f.name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }() // after a sync, or an error
	dirty := int64(0)
	for at := int64(frame.Block); at < f.size; at += eraseStep {
		if err := errors.Join(ctx.Err(), e.l.ready()); err != nil {
			return err
		}
		b := e.buf[:min(eraseStep, f.size-at)]
		if e.spares(f, at, int64(len(b))) {
			b = nil
		} else if n, _ := out.ReadAt(b, at); n < len(b) {
			for i := range b { // unreadable bytes are not known to be zero
				b[i] = 1
			}
		}
		n, err := e.step(f, out, b, at)
		if err != nil {
			return err
		}
		// The last sync also covers skipped bytes that the writer or an interrupted erasure has replaced.
		if dirty += n; dirty >= eraseSync || at+eraseStep >= f.size {
			if err := out.Sync(); err != nil {
				e.l.poison(fmt.Errorf("syncing log file %s: %w", f.name, err))
				return err
			}
			dirty = 0
		}
	}
	return nil
}

// step zeroes the dead bytes among b, which was read at an offset of the file, and returns
// how many bytes it wrote.
func (e *eraser) step(f *logFile, out vfs.File, b []byte, at int64) (written int64, err error) {
	if zero(b) {
		return 0, nil
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	if err := e.l.ready(); err != nil { // a closed log no longer owns its directory
		return 0, err
	}
	for _, r := range e.dead(f, at, at+int64(len(b))) {
		if zero(b[r.from-at : r.to-at]) {
			continue
		}
		if err := writeZeroes(out, r.from, r.to); err != nil {
			return written, err
		}
		written += r.to - r.from
	}
	return written, nil
}

// byteRange is a part of a file.
type byteRange struct{ from, to int64 }

// dead returns the parts of a range that nothing needs. f.writing is held, so the answer
// stays true even if a free file becomes the current one.
func (e *eraser) dead(f *logFile, from, to int64) (dead []byteRange) {
	e.l.mu.Lock()
	used := slices.Contains(e.l.index.files, f)
	var first int64
	if used {
		first = int64(f.first())
	}
	e.l.mu.Unlock()
	if !used {
		return []byteRange{{from, to}}
	}
	add := func(a, b int64) {
		if a, b = max(a, from), min(b, to); a < b {
			dead = append(dead, byteRange{a, b})
		}
	}
	at, replay := from, int64(e.replay)-first
	i := sort.Search(len(e.keep), func(i int) bool { return int64(e.keep[i].End())-first > from })
	for ; i < len(e.keep) && at < min(to, replay); i++ {
		add(at, min(int64(e.keep[i].Position)-first, replay))
		at = int64(e.keep[i].End()) - first
	}
	add(at, replay)
	add(max(replay, int64(f.written)-first), to)
	return dead
}
