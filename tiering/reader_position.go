package tiering

import (
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/segment"
)

// position is where a reader is in a shard, with its read-ahead. A client that reads one page in
// each call has a new reader each time, so a position outlives its reader for [download.Linger].
type position struct {
	held struct { // The block that was read last, and the index of its segment.
		key   download.CacheKey
		block download.Piece
		ref   string
		index *segment.Index
	}
	// A read at an offset from low to next continues the scan. Next is the end of the last page, or 0.
	// Low is within that page, because a caller may have used only a part of it.
	low, next meta.Offset
	ahead     readAhead
	goesOn    bool // The archive has more after the last page.
}

func newPosition(s *Store) position {
	return position{ahead: readAhead{scan: s.downloads.NewScan()}}
}

func (p *position) continuesAt(from meta.Offset) bool {
	return p.next > 0 && p.low <= from && (from <= p.next || from < p.ahead.near)
}

// free returns the position's memory.
func (p *position) free(s *Store) {
	s.held.Add(-int64(len(p.held.block.Bytes)))
	s.cache.Release(p.held.block)
	p.ahead.scan.End()
}

// The limits on the positions without a reader.
const idlePerShard, idleShards = 64, 4096

// idlePositions holds the positions of closed readers. Its mutex is a leaf.
type idlePositions struct {
	mu      sync.Mutex
	closed  bool
	byShard map[meta.ShardID][]*idlePosition
}

type idlePosition struct {
	position
	expiry *time.Timer
}

// put keeps a position for the reader that continues it. If there are too many, it returns one for the
// caller to free: the shard's oldest with the smallest window, so that point reads displace no scan.
func (l *idlePositions) put(s *Store, shard meta.ShardID, p position) (displaced *position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.byShard[shard]
	if !l.admits(&p) {
		return &p
	}
	if len(all) >= idlePerShard {
		least := slices.MinFunc(all, func(a, b *idlePosition) int { return a.ahead.scan.Width() - b.ahead.scan.Width() })
		least.expiry.Stop()
		displaced, all = &least.position, slices.DeleteFunc(all, func(other *idlePosition) bool { return other == least })
	}
	if l.byShard == nil {
		l.byShard = map[meta.ShardID][]*idlePosition{}
	}
	idle := &idlePosition{position: p}
	idle.expiry = time.AfterFunc(download.Linger, func() {
		if l.take(shard, func(other *idlePosition) bool { return other == idle }) != nil {
			idle.free(s)
		}
	})
	l.byShard[shard] = append(all, idle)
	return displaced
}

// admits reports whether a position is kept. When many shards have one, point reads leave the remaining
// places to scans. The caller holds l.mu.
func (l *idlePositions) admits(p *position) bool {
	if l.closed {
		return false
	}
	if p.ahead.scan.Width() < 2 {
		return len(l.byShard) < idleShards
	}
	return len(l.byShard) < 2*idleShards
}

// take removes the first position of a shard that matches, and returns it or nil.
func (l *idlePositions) take(shard meta.ShardID, matches func(*idlePosition) bool) *idlePosition {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.byShard[shard]
	i := slices.IndexFunc(all, matches)
	if i < 0 {
		return nil
	}
	idle := all[i]
	idle.expiry.Stop()
	if l.byShard[shard] = slices.Delete(all, i, i+1); len(all) == 1 {
		delete(l.byShard, shard)
	}
	return idle
}

// close stops the timers, which would keep a closed store in memory.
func (l *idlePositions) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, all := range l.byShard {
		for _, idle := range all {
			idle.expiry.Stop()
		}
	}
	l.byShard = nil
	l.closed = true
}

// leave gives up the reader's position.
func (r *Reader) leave() {
	if !r.ahead.scan.Entered() { // Most point reads have no sequel, so they keep only their offsets.
		r.keep(download.CacheKey{}, download.Piece{})
	}
	r.held.index = nil
	if !r.goesOn {
		r.free(r.s)
	} else if displaced := r.s.idle.put(r.s, r.m.Load().Shard, r.position); displaced != nil {
		displaced.free(r.s)
	}
	r.position = newPosition(r.s)
	r.ahead.scan.End() // A closed reader takes no memory for read-ahead.
}

// takeOver gives a new reader the position that an earlier one has left at an offset, if there is one.
func (r *Reader) takeOver(from meta.Offset) {
	if r.next > 0 || r.ahead.scan.Ended() {
		return
	}
	shard := r.m.Load().Shard
	idle := r.s.idle.take(shard, func(p *idlePosition) bool { return p.next == from })
	if idle == nil {
		idle = r.s.idle.take(shard, func(p *idlePosition) bool { return p.continuesAt(from) })
	}
	if idle != nil {
		r.free(r.s)
		r.position = idle.position
	}
}
