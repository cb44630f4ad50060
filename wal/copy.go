package wal

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
)

// copyForward moves what little is alive in old files to the end of the log, so
// that a tiny tail neither pins a file nor has to become a tiny object. A file is
// worth it when at most a quarter of it is alive, or half of it once half of the
// limit is in use. No more is copied than is kept back for it.
//
// A copy is a relocation: it says which entry, from where, to where, and counts
// only if the index still maps the entry to that place when the relocation is
// applied, now and in a replay. So whatever was queued in between (a truncation, a
// drop, another copy) wins.
func (l *Log) copyForward(ctx context.Context) error {
	found, done := l.movable()
	defer done()
	var batch []copied
	var size int64
	for i, c := range found {
		moves, bytes, err := c.read()
		if err != nil {
			// The shard is read again by those who need it, who can tell whom it hurts.
			_ = l.damaged(c.shard.number, err)
		} else {
			batch, size = append(batch, copied{c.shard, moves}), size+bytes
		}
		if size < groupLimit && i < len(found)-1 {
			continue
		}
		if ok, err := l.relocate(batch, size); err != nil || !ok {
			return err
		}
		if err := l.barrier(ctx); err != nil {
			return err
		}
		batch, size = batch[:0], 0
	}
	return nil
}

// movable returns the extents to copy. A file with an unreadable extent cannot be freed.
// While room is short, such files are found first and left out, so that they do not use up
// the room for copies that do free a file.
func (l *Log) movable() (found []candidate, done func()) {
	skip := map[*logFile]bool{}
	for {
		short, before := false, len(skip)
		found, done = l.candidates(func() map[*logFile]bool {
			short = l.unpromised() < l.space.fresh(l.space.slack) && !l.mayGrow() || l.space.full != nil
			return l.sparse(skip)
		})
		for _, c := range found {
			if !short || skip[c.file] {
				continue
			}
			if _, _, err := c.read(); err != nil {
				_ = l.damaged(c.shard.number, err) // as a copy would have told
				skip[c.file] = true
			}
		}
		if len(skip) == before {
			return found, done
		}
		done()
	}
}

// tinyTails is how many live bytes are copied out of a file however young it is. More is
// probably the beginning of a busy shard's next segment, and gone in a moment.
const tinyTails = 256 << 10

// largeTail is the size from which a shard's tail makes a segment that is worth its requests.
const largeTail = 16 << 20

// largeTailWait is for how long after its first write a file waits for a large tail to be archived.
// A shard that cannot be archived would otherwise keep the log under pressure.
const largeTailWait = time.Minute

// candidate is one extent to be copied forward.
type candidate struct {
	span
	shard *shard
}

// sparse chooses the files to copy out of, the emptiest first. Called with the mutex.
func (l *Log) sparse(skip map[*logFile]bool) map[*logFile]bool {
	s := &l.space
	share, young := int64(4), Position(l.opts.Budget/4)
	if l.used() >= l.limit()/2 {
		share, young = 2, 0
	}
	left := min(s.keptForCopy(s.admitted), copyable(s.physical(s.admitted)-s.queued-s.reserved))
	chosen, busy := map[*logFile]bool{}, l.heldByLargeTails()
	for _, f := range slices.SortedStableFunc(slices.Values(l.index.files), func(a, b *logFile) int { return cmp.Compare(a.live, b.live) }) {
		if f == s.current || skip[f] || busy[f] || f.live == 0 || f.live > min(f.size/share, left) || f.live > tinyTails && s.at < f.end()+young {
			continue
		}
		chosen[f] = true
		left -= f.live
	}
	return chosen
}

// heldByLargeTails returns the recent files that hold entries of a shard with at least largeTail
// live bytes. Archiving frees them without a copy, and the pressure at half of the limit makes it
// begin. If the log fills up nevertheless, no file is returned. A log of few files or of large
// entries is full before three quarters of it are used. Called with the mutex.
func (l *Log) heldByLargeTails() map[*logFile]bool {
	if l.used() >= l.limit()/4*3 || l.space.full != nil || !l.mayGrow() && l.unpromised() < l.space.size {
		return nil
	}
	held := map[*logFile]bool{}
	for _, s := range l.index.byNumber {
		if s.live >= largeTail {
			for _, e := range s.extents {
				held[l.index.file(e.Position)] = true
			}
		}
	}
	maps.DeleteFunc(held, func(f *logFile, _ bool) bool { return f == nil || time.Since(f.begun) >= largeTailWait })
	return held
}

// copyable is how many live bytes fit into that much room, with a header more for each entry:
// half a copy frees nothing.
func copyable(room int64) int64 { return max(0, room-batchOverhead) / 8 * 7 }

// candidates returns the extents of the files that are chosen with the mutex held, oldest
// first. Those files are pinned until done is called.
func (l *Log) candidates(choose func() map[*logFile]bool) (found []candidate, done func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	chosen := choose()
	if len(chosen) == 0 {
		return nil, func() {}
	}
	for _, s := range l.index.byNumber {
		for _, e := range s.extents {
			if f := l.index.file(e.Position); chosen[f] {
				f.pins.Add(1)
				found = append(found, candidate{span{e, f}, s})
			}
		}
	}
	slices.SortFunc(found, func(a, b candidate) int { return int(int64(a.extent.Position) - int64(b.extent.Position)) })
	return found, func() {
		for _, c := range found {
			c.file.pins.Add(-1)
		}
	}
}

// read reads an extent's entries.
func (c candidate) read() (moves []move, size int64, err error) {
	err = c.walk(func(at Position, h entry.Header, encoded []byte) bool {
		moves = append(moves, move{from: at, header: h, entry: encoded})
		size += int64(frame.HeaderSize + frame.RelocationHeader + len(encoded))
		return true
	})
	return moves, size, err
}

// copied is what was read of one extent.
type copied struct {
	shard *shard
	moves []move
}

// relocate queues copies, as one batch; false when there is no room.
func (l *Log) relocate(batch []copied, size int64) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.usable(); err != nil {
		return false, err
	}
	slack := l.space.admitted // It does not cover the entries from before the last start.
	for _, c := range batch {
		for i := range c.moves {
			slack = max(slack, slackFor(int64(frame.HeaderSize+frame.RelocationHeader+len(c.moves[i].entry))))
		}
	}
	if l.space.physical(slack)-l.space.queued-l.space.reserved < joining(size)+batchOverhead {
		return false, nil
	}
	l.space.admitted, l.space.slack = slack, max(l.space.slack, slack)
	for _, c := range batch {
		var frames int64
		for i := range c.moves {
			frames += int64(frame.HeaderSize + frame.RelocationHeader + len(c.moves[i].entry))
		}
		w := &Write{shard: c.shard, moves: c.moves, cost: l.queue.charge(frames)}
		l.space.queued += w.cost
		l.queue.push(w)
	}
	l.signal()
	return true, nil
}

// move is an entry to be copied forward.
type move struct {
	from   Position
	header entry.Header
	entry  []byte // encoded
}
