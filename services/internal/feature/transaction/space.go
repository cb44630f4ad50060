package transaction

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file keeps the ids of a table within their limits.

const (
	// guardedFor is how long only those who may take an id over can displace it.
	guardedFor = time.Hour
	// forgetAtOnce also bounds the commits that one request finishes again after a restore.
	forgetAtOnce = 256
	// keptShare is the part of the memory, as a divisor, that the ids of a namespace keep however much the groups need.
	keptShare = 64
)

func errTooLarge(s *State) error {
	return meta.Invalidf("the transaction of %s has too many shards (%d): abort it, and use smaller ones", s.Name, len(s.Last.Participants))
}

// above reports whether the ids of a namespace take more than a fraction of the memory, most of which is for the groups.
func (t *table) above(namespace string, divisor int64) bool {
	return t.memory.Limit > 0 && int64(t.sizes[namespace]) > t.memory.Limit/divisor
}

// admit returns an error if there is no space for a state. Ids that exist go on for longer than new ones.
func (t *table) admit(s *State) error {
	held := t.states[s.Name]
	switch growth := s.cost() - held.cost(); {
	case s.size() > maxStateBytes:
		return errTooLarge(s)
	case held == nil && t.counts[s.Namespace] >= maxIDs:
		return meta.Invalidf("namespace %s has reached its limit of %d transactional ids in use: reuse an id", s.Namespace, maxIDs)
	case held == nil && (t.above(s.Namespace, 6) || t.above(s.Namespace, keptShare/2) && !t.memory.Admits(s.Namespace, int64(growth))),
		growth > 0 && (t.above(s.Namespace, 4) || t.memory.Overflows(s.Namespace)):
		return meta.Errorf(meta.ErrExhausted, "the groups and transactional ids of namespace %s have used their part of the coordinator's memory: "+
			"reuse ids, delete groups, or raise --memory-limit", s.Namespace)
	}
	return nil
}

// makeRoomForID forgets ids before a new one would reach a limit.
func (t *table) makeRoomForID(s *State, guard Guard) {
	if t.counts[s.Namespace] >= maxIDs-maxIDs/16 || t.above(s.Namespace, 8) ||
		t.above(s.Namespace, keptShare) && !t.memory.Admits(s.Namespace, int64(s.cost())) {
		t.forgetOldest(s.Namespace, guard)
	}
}

// makeRoomForGroups forgets ids that are no longer guarded, and reports whether that has freed memory.
func (t *table) makeRoomForGroups(namespace string) bool {
	before := t.sizes[namespace]
	if t.above(namespace, keptShare) {
		t.forgetOldest(namespace, func(*State) error { return meta.ErrDenied })
	}
	return t.sizes[namespace] < before
}

// forgetOldest removes several of the least recently used ids, so that not every request costs a search.
// The newer half stays, as do unfinished transactions.
func (t *table) forgetOldest(namespace string, guard Guard) {
	var finished []*State
	for _, s := range t.states {
		if s.Namespace == namespace && !s.Last.Phase.Unfinished() {
			finished = append(finished, s)
		}
	}
	slices.SortFunc(finished, func(a, b *State) int {
		return cmp.Or(cmp.Compare(a.Used, b.Used), a.Last.Number.Compare(b.Last.Number), cmp.Compare(a.ID, b.ID))
	})
	left := min(1+len(finished)/16, forgetAtOnce)
	for _, s := range finished[:len(finished)/2] {
		if left > 0 && (t.time.Time().Sub(s.Used.Time()) > guardedFor || guard(s) == nil) {
			t.forget(s.Name)
			left--
		}
	}
}

// forgetIdle removes the ids that have expired. It looks at most once a minute.
func (t *table) forgetIdle() {
	since := func(then meta.Micros) time.Duration { return t.time.Time().Sub(then.Time()) }
	if since(t.lastIdle).Abs() < time.Minute {
		return
	}
	t.lastIdle = t.time
	for name, s := range t.states {
		if idle := since(s.Used); !s.Last.Phase.Unfinished() && (idle > idleExpiry || s.Temporary && idle > temporaryExpiry) {
			t.forget(name)
		}
	}
}

// forget removes an id, or else returns false and leaves it with an unfinished transaction.
func (t *table) forget(name Name) bool {
	if held := t.states[name]; held != nil {
		s := *held
		if t.finishAgain(&s); s.Last.Phase.Unfinished() {
			t.store(&s)
			return false
		}
		t.set(name, nil)
		t.changed[name] = true
	}
	return true
}

// finishAgain keeps a commit from being forgotten while a restore may have lost some of its end markers.
func (t *table) finishAgain(s *State) {
	if s.Last.Phase == Committed && s.Last.Finished != t.lineage {
		s.Last.Phase = Committing
	}
}
