package archive

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/base/limit/share"
)

const (
	// smallShare is the fraction of the log that small tails may fill before the oldest are archived.
	smallShare = 8
	// stateShare is the fraction of the log that the states in marks may fill before new producers
	// and groups are refused.
	stateShare = 4
	// markOverhead is about the size of a slice mark without producers and groups.
	markOverhead = 640
	// shortScanEvery is the time between two selections of small tails while a log is short of space.
	shortScanEvery = 250 * time.Millisecond
	// maxReminder is how far ahead a deadline is remembered. It bounds the time for which a shard
	// stays in memory after it has ended.
	maxReminder = time.Hour
)

// sharedSchedule is the scheduler's state for the tails that go into packs. Such a tail is due at
// the next multiple of its segment age, or earlier if the log needs its space, and then waits for
// the packer to admit it. Only the scheduler uses the fields that are not atomic.
type sharedSchedule struct {
	deadlines map[moment]map[*Tracker]struct{}
	// These shards are due but not admitted: those with an unconfirmed mark, for whose space the
	// others may wait, those that a client waits for, and the rest.
	marked, awaited, routine waitList

	scannedAt    moment
	scannedBytes int64 // Log.Appended at that time

	noPauseUntil atomic.Int64 // a moment; see [sharedSchedule.noteAwaited]

	blocked atomic.Bool                // a shard waits for admission
	crowded atomic.Pointer[share.Pool] // set while the states exceed their share of the log
}

// sharedBelow returns the size below which a tail goes into a pack now, or 0 if none does.
func (a *Archiver) sharedBelow() int64 {
	if o := &a.opts; o.Backlogged == nil || !o.Backlogged() {
		return o.SharedBelow
	}
	return 0
}

// shares reports whether a shard's tail of the given size goes into a pack.
func (a *Archiver) shares(st *Status, tail int64) bool {
	return !st.Config.Compact && tail < min(a.sharedBelow(), a.gate.segmentBytes(st.Config.SegmentBytes))
}

// markBytes estimates the size of a shard's next slice mark.
func markBytes(st *Status) int64 { return markOverhead + int64(st.StateBytes) }

// alignedDeadline returns the first multiple of a segment age after the moment since which a shard
// has had something to archive. Shards with equal ages are then due together.
func alignedDeadline(dirty moment, age time.Duration) moment {
	step := moment(age)
	return min((dirty/step+1)*step, dirty+step) // The moment is negative for records from before the start.
}

// remind has a shard examined in the first pass after its deadline. The work list reaches only some
// of the shards in each pass, which would spread them over several packs.
func (s *sharedSchedule) remind(t *Tracker, deadline, now moment) {
	if deadline <= now || now.age(deadline) > maxReminder {
		return
	}
	if s.deadlines == nil {
		s.deadlines = map[moment]map[*Tracker]struct{}{}
	}
	if s.deadlines[deadline] == nil {
		s.deadlines[deadline] = map[*Tracker]struct{}{}
	}
	s.deadlines[deadline][t] = struct{}{}
}

// forget drops the reminders of shards that have ended.
func (s *sharedSchedule) forget(ended map[*Tracker]bool) {
	if len(ended) == 0 {
		return
	}
	for _, trackers := range s.deadlines {
		maps.DeleteFunc(trackers, func(t *Tracker, _ struct{}) bool { return ended[t] })
	}
}

// takeDue removes and returns the shards whose deadline has passed.
func (s *sharedSchedule) takeDue(now moment) (due []*Tracker) {
	for deadline, trackers := range s.deadlines {
		if deadline <= now {
			for t := range trackers {
				due = append(due, t)
			}
			delete(s.deadlines, deadline)
		}
	}
	return due
}

// bookShared queues the round of a small tail that is due, if it is the shard's turn and the packer
// admits it. Otherwise the shard waits in line.
func (s scheduler) bookShared(r *round, c *candidate, tail int64, awaited bool) (booked bool) {
	a, t, line := s.a, r.t, &s.a.shared.routine
	marked := c.replica.Marks > 0
	if marked {
		line = &a.shared.marked
	} else if awaited {
		line = &a.shared.awaited
	}
	want := charge{memory: tail + markOverhead, mark: markOverhead + int64(c.replica.StateBytes)}
	if r.skipTail && !c.has(flagRetire) {
		want = charge{}
	}
	r.shared = (want == charge{} || line.allows(t)) && a.packer.admit(t, want, marked, awaited)
	if !r.shared && (marked || !a.packer.unusable()) {
		line.push(t)
		a.shared.blocked.Store(true)
		return false
	}
	r.awaited, r.skipTail = awaited, r.skipTail && r.shared
	if booked = t.submitRound(r, c.now, tail); !booked {
		a.packer.release(t, false)
	}
	return booked
}

// admitWaiting books the shards that wait in line, until one is not admitted.
func (s scheduler) admitWaiting() {
	shared := &s.a.shared
	for _, line := range []*waitList{&shared.marked, &shared.awaited, &shared.routine} {
		for line.stuck = false; len(line.order) > 0; line.pop() {
			if s.book(line.order[0], false, 0); line.stuck {
				break
			}
		}
	}
	shared.blocked.Store(len(shared.marked.order)+len(shared.awaited.order)+len(shared.routine.order) > 0)
}

// waitList is a queue of distinct trackers.
type waitList struct {
	order   []*Tracker
	members map[*Tracker]struct{}
	stuck   bool // push was called
}

// allows reports whether no other tracker is ahead of t.
func (l *waitList) allows(t *Tracker) bool { return len(l.order) == 0 || l.order[0] == t }

func (l *waitList) push(t *Tracker) {
	l.stuck = true
	if _, ok := l.members[t]; ok {
		return
	}
	if l.members == nil {
		l.members = map[*Tracker]struct{}{}
	}
	l.order, l.members[t] = append(l.order, t), struct{}{}
}

func (l *waitList) pop() {
	delete(l.members, l.order[0])
	if l.order[0], l.order = nil, l.order[1:]; len(l.order) == 0 {
		*l = waitList{}
	}
}

// smallTail is a tail that may be archived early to free its space.
type smallTail struct {
	t     *Tracker
	dirty moment
	bytes int64
	// recent says that it lies in the newest quarter of the log, where archiving frees no old file.
	recent bool
}

// relieve makes the oldest small tails due if small tails exceed their share of the log. If a log is
// short of space, it adds all but the recent ones, and if that is critical, those too. It returns their
// shards. It looks at every shard, so it does that only after the log has grown.
func (s scheduler) relieve(live int64, short, critical bool) (due []*Tracker) {
	a, shared, capacity := s.a, &s.a.shared, s.a.gate.capacity.Load()
	if a.sharedBelow() == 0 || !short && (capacity == 0 || live < capacity/smallShare) {
		shared.crowded.Store(nil)
		return nil
	}
	now, appended := a.clock.now(), a.opts.Log.Appended()
	since := shared.scannedAt.age(now)
	if appended-shared.scannedBytes <= capacity/64 && (!short || since < shortScanEvery) && (shared.crowded.Load() == nil || since < scheduleEvery) {
		return nil
	}
	shared.scannedAt, shared.scannedBytes = now, appended
	tails, all, states := s.smallTails()
	pool, full := states.pool(capacity)
	if !full {
		pool = nil
	}
	shared.crowded.Store(pool)
	oldest := len(oldestTails(tails, all, capacity/smallShare))
	for i, tail := range tails {
		if i < oldest || short && !tail.recent || critical {
			tail.t.setFlags(flagEarly, true)
			due = append(due, tail.t)
		}
	}
	return due
}

// smallTails returns the small tails that are worth archiving and that this broker leads, oldest
// first. It also returns the size of such tails with any leader, and that of all states.
func (s scheduler) smallTails() (led []smallTail, all int64, states stateSizes) {
	states = stateSizes{}
	for _, tail := range s.a.opts.Log.Tails() {
		t := s.a.opts.Host.Tracker(tail.ID)
		if t == nil {
			continue
		}
		snap := t.snapshot()
		st := t.shard.Status()
		states.add(tail.ID.Stream, st.StateBytes)
		// The tail includes the last mark. Archiving fewer records than that would add to the log
		// about as much as it frees.
		records := tail.Bytes - markBytes(&st)
		if records <= markBytes(&st) || snap.busy() || snap.has(flagEarly) || snap.failing(&st.View) || !s.a.shares(&st, tail.Bytes) {
			continue
		}
		if all += records; snap.has(flagServing) && snap.dirty != 0 {
			led = append(led, smallTail{t, snap.dirty, records, tail.Behind < s.a.gate.capacity.Load()/4})
		}
	}
	slices.SortFunc(led, func(x, y smallTail) int { return cmp.Compare(x.dirty, y.dirty) })
	return led, all, states
}

// oldestTails returns as many of the led tails as must go to bring all small tails from beyond their
// share down to three quarters of it. The other leaders do their part of that.
func oldestTails(led []smallTail, all, share int64) []smallTail {
	if all < share || share == 0 {
		return nil
	}
	var own int64
	for _, tail := range led {
		own += tail.bytes
	}
	n := 0
	for excess := float64(all-share*3/4) * float64(own) / float64(all); n < len(led) && excess > 0; n++ {
		excess -= float64(led[n].bytes)
	}
	return led[:n]
}
