package archive

import (
	"slices"
	"sync"
)

// maxExamined is how many unchanged shards the scheduler examines in one pass.
const maxExamined = 1024

// workList holds the shards that may have something to archive, so that a pass of the
// scheduler does not cost more with every idle shard. A tracker's flags keep it from being
// added twice.
type workList struct {
	mu      sync.Mutex
	active  []*Tracker // examined in turn; only the scheduler removes from it
	changed []*Tracker // the active ones that have changed since the last pass
	turn    int        // where in active the next pass begins
}

func (l *workList) addActive(t *Tracker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active = append(l.active, t)
}

func (l *workList) addChanged(t *Tracker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed = append(l.changed, t)
}

// all returns the active trackers. One may appear twice.
func (l *workList) all() []*Tracker {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.active)
}

// next returns the shards for one pass: those that have changed, and the next part of the
// active ones. It removes those of that part that have no work. Only the scheduler calls it.
func (l *workList) next() []*Tracker {
	l.mu.Lock()
	changed := l.changed
	l.changed = nil
	if l.turn >= len(l.active) {
		l.turn = 0
	}
	part := slices.Clone(l.active[l.turn:min(l.turn+maxExamined, len(l.active))])
	l.mu.Unlock()

	for _, t := range changed {
		t.setFlags(flagChanged, false)
	}
	done := make([]bool, len(part))
	for i, t := range part {
		done[i] = t.delist()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	// A tracker that has got new work meanwhile has been appended a second time.
	for i := len(part) - 1; i >= 0; i-- {
		if last := len(l.active) - 1; done[i] {
			l.active[l.turn+i], l.active[last] = l.active[last], nil
			l.active = l.active[:last]
		}
	}
	l.turn += len(part) // Trackers that were moved into this part are examined in the next turn.
	return append(changed, part...)
}

// delist clears flagListed and returns true if the shard has ended or has no work.
func (t *Tracker) delist() bool {
	// With no round booked, none can append a mark before the second look.
	if s := t.snapshot(); !s.has(flagEnded) && (s.hasWork() || t.shard.Status().Marks > 0) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.snapshotLocked(); !s.has(flagEnded) && s.hasWork() {
		return false
	}
	t.set(flagListed, false)
	return true
}
