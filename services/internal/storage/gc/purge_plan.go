package gc

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// A failed step of a purge is tried again after a pause that doubles from firstPause to lastPause.
const (
	firstPause = 250 * time.Millisecond
	lastPause  = 30 * time.Second
)

// purgeID names a deleted incarnation.
type purgeID struct {
	stream      meta.StreamName
	incarnation meta.Incarnation
}

func idOf(row catalog.PurgeRow) purgeID { return purgeID{row.Stream, row.Incarnation} }

func (id purgeID) key() string { return id.stream.Escaped() + "/" + meta.Hex(id.incarnation) }

func (id purgeID) tombstone() meta.Tombstone {
	return meta.Tombstone{Stream: id.stream, Through: id.incarnation}
}

// purgeState is how far a purge is, as this broker knows it.
type purgeState uint8

const (
	needsTombstone purgeState = iota // its tombstone is not known to be in the bucket
	needsDeletes                     // its objects can be deleted
	keptBySnapshot                   // all that is left is kept by snapshots
)

// purge is an open purge.
type purge struct {
	row      catalog.PurgeRow
	state    purgeState
	since    time.Time // when this broker first saw it open and not kept by a snapshot
	own      bool      // it is in this broker's share
	taken    bool      // this broker works on it: it is its own, or overdue
	running  bool
	batched  bool // Its tombstone is in a batch.
	failures int  // in a row
	retryAt  time.Time
	keptBy   []catalog.SnapshotRow // the snapshots that existed when it reached keptBySnapshot
}

// step is one attempt to take a purge out of a state.
type step struct {
	row     catalog.PurgeRow
	state   purgeState
	batched bool
}

// stepResult is how a step ended.
type stepResult struct {
	step
	keptBy   []catalog.SnapshotRow // not empty if snapshots keep objects
	finished bool                  // Its batch has finished it.
	err      error
}

// purgePlan decides which steps of the open purges this broker takes, and in which order. It does
// no I/O and reads no clock.
type purgePlan struct {
	takeover time.Duration // after which a purge is overdue, and every broker works on it

	mu      sync.Mutex
	open    map[purgeID]*purge
	ready   [keptBySnapshot][]*purge // by state
	running [keptBySnapshot]int
	taking  bool // a snapshot is being taken
}

// update replaces the list of open purges. Taking says that a snapshot is being taken, and
// then keeping is not known.
func (p *purgePlan) update(rows []catalog.PurgeRow, brokers roster, keeping []catalog.SnapshotRow, taking bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	open := make(map[purgeID]*purge, len(rows))
	p.ready, p.taking = [keptBySnapshot][]*purge{}, taking
	for _, row := range rows {
		u := p.open[idOf(row)]
		if u == nil {
			u = &purge{since: now}
		}
		if u.state == keptBySnapshot && (row.Revision != u.row.Revision || !taking && !allKept(u.keptBy, keeping)) {
			u.state, u.since = needsDeletes, now
		}
		u.row, u.own = row, brokers.owns(idOf(row).key())
		u.taken = u.own || now.Sub(u.since) >= p.takeover
		open[idOf(row)] = u
		p.offer(u, now)
	}
	p.open = open
	for _, list := range p.ready {
		slices.SortFunc(list, func(a, b *purge) int {
			return cmp.Or(cmp.Compare(a.failures, b.failures), compareFirst(a.own, b.own), cmp.Compare(a.row.Created, b.row.Created))
		})
	}
}

// compareFirst orders true before false.
func compareFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// allKept reports whether every snapshot of before is among those of now.
func allKept(before, now []catalog.SnapshotRow) bool {
	return !slices.ContainsFunc(before, func(b catalog.SnapshotRow) bool {
		return !slices.ContainsFunc(now, func(n catalog.SnapshotRow) bool { return n.ID == b.ID })
	})
}

// offer makes a purge's next step ready if it can be taken. p.mu is held.
func (p *purgePlan) offer(u *purge, now time.Time) {
	paused := u.state == needsDeletes && p.taking && !u.row.Whole
	if u.taken && !u.running && !paused && u.state != keptBySnapshot && !u.retryAt.After(now) {
		p.ready[u.state] = append(p.ready[u.state], u)
	}
}

// next returns a ready step out of the given state, unless limit such steps are running.
func (p *purgePlan) next(state purgeState, limit int) (step, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.ready[state]) == 0 || p.running[state] >= limit {
		return step{}, false
	}
	u := p.ready[state][0]
	p.ready[state] = p.ready[state][1:]
	p.running[state]++
	u.running = true
	return step{u.row, state, u.batched}, true
}

// tombstones returns how many purges are ready for their tombstone to be written, and of how many it is being written.
func (p *purgePlan) tombstones() (ready, running int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.ready[needsTombstone]), p.running[needsTombstone]
}

// drained reports whether no purge waits for a worker to delete its objects, and no running batch can add one.
func (p *purgePlan) drained() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.ready[needsDeletes]) == 0 && p.running[needsTombstone] == 0
}

// unbegun counts the rows in this broker's share that it has not begun.
func (p *purgePlan) unbegun(rows []catalog.PurgeRow, brokers roster) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, row := range rows {
		if u := p.open[idOf(row)]; (u == nil || u.state == needsTombstone) && brokers.owns(idOf(row).key()) {
			n++
		}
	}
	return n
}

// after returns the begun purges that follow a row in the catalog.
func (p *purgePlan) after(last catalog.PurgeRow) (rows []catalog.PurgeRow) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, u := range p.open {
		if (u.running || u.state != needsTombstone) && id.key() > idOf(last).key() {
			rows = append(rows, u.row)
		}
	}
	return rows
}

// done records the result of a step. After a failure it returns the pause before the next attempt.
func (p *purgePlan) done(r stepResult, now time.Time) (pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running[r.state]--
	u := p.open[idOf(r.row)]
	if u == nil || !u.running {
		return 0 // Another broker finished it.
	}
	u.running, u.batched = false, r.batched
	switch {
	case errors.Is(r.err, ErrWait):
		return firstPause
	case r.err != nil:
		pause = job.Backoff{First: firstPause, Max: lastPause}.Delay(u.failures + 1)
		u.failures, u.retryAt = u.failures+1, now.Add(pause)
		return pause
	case r.state == needsTombstone && !r.finished || r.row.Revision != u.row.Revision:
		u.state, u.failures = needsDeletes, 0
		p.offer(u, now)
	case len(r.keptBy) > 0:
		u.state, u.failures, u.keptBy = keptBySnapshot, 0, r.keptBy
	default:
		delete(p.open, idOf(r.row))
	}
	return 0
}

// purgeSummary describes the open purges that no snapshot is known to keep.
type purgeSummary struct {
	open       int
	oldest     time.Duration
	tombstones int // that this broker has taken on and has not found in the bucket yet
}

func (p *purgePlan) summary(now time.Time) (s purgeSummary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, u := range p.open {
		if u.state == keptBySnapshot {
			continue
		}
		s.open, s.oldest = s.open+1, max(s.oldest, now.Sub(u.since))
		if u.state == needsTombstone && u.taken {
			s.tombstones++
		}
	}
	return s
}

// deleting reports whether a purge is deleting objects.
func (p *purgePlan) deleting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running[needsDeletes] > 0
}
