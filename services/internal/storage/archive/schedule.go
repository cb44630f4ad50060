package archive

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	scheduleEvery = time.Second
	// largeTail is the size from which a tail is uploaded in a lane for large segments.
	largeTail = 4 << 20
	// Under pressure, a pass of the scheduler seals at least minPressed tails early, and up
	// to maxPressed where thousands fill the log together.
	minPressed, maxPressed = 2, 512
	// Once live entries fill more than 1/staggerShare of the log, tails of at least staggerTail
	// bytes are sealed early, one at a time.
	staggerShare, staggerTail = 6, 16 << 20
	// routineDelay is how long urgent rounds may overtake a round that nothing waits for.
	routineDelay = 30 * time.Second
	// A pass that takes long is followed by a pause of passPause times its length, up to
	// maxPassPause. Otherwise thousands of busy shards would keep the scheduler running.
	passPause, maxPassPause = 8, 20 * time.Millisecond
)

// scheduler decides which shards are archived next: those whose tail is large, old or waited
// for, those with a mark that has no manifest, and, when the log runs short of space, those
// with the largest tails. Small tails have further rules; see [sharedSchedule].
//
// A shard that has not been used since the start is led for this purpose if it holds
// unarchived records. Otherwise an idle stream would keep its space in the log for ever.
type scheduler struct{ a *Archiver }

func (s scheduler) run(ctx context.Context) error {
	return job.Periodic{
		Name: job.ArchiveSchedule, Delay: scheduleEvery, Every: scheduleEvery, Wake: s.a.wake,
		Pass: func(ctx context.Context) error {
			began := time.Now()
			s.pass()
			if pause := passPause * time.Since(began); pause > time.Millisecond {
				job.Sleep(ctx, min(pause, maxPassPause))
			}
			return nil
		},
	}.Run(ctx)
}

// pass books a round for each candidate that is due.
func (s scheduler) pass() {
	a, log := s.a, s.a.opts.Log
	defer a.packer.hold()() // The slices of one pass share their packs.
	a.gate.measure()
	st := log.Status()
	pressed := log.RefreshPressure(st)
	followersFull := a.opts.Host.FollowersFull() // The shards led here fill their logs.
	critical := followersFull || a.gate.usage() == logCritical
	short := pressed || critical
	left, capacity, _ := log.Room()
	full := short && left <= capacity/16 // A full log does not grow, so its recent tails would stay recent.
	a.shared.forget(a.timers.prune())
	s.admitWaiting()
	now := a.clock.now()
	candidates, largest := slices.Concat(s.relieve(st.Live, short, critical || full), a.shared.takeDue(now), a.work.next()), 0
	if short {
		tails := s.byTail()
		candidates, largest = append(tails, candidates...), len(tails)
	} else if st.Live > st.Limit/staggerShare {
		s.stagger()
	}
	booked := 0
	excess := st.Live - st.Limit/4 // Copying forward cannot deal with this part.
	minEarly := int64(0)           // Smaller tails are not sealed early.
	for i, t := range candidates {
		t.queueIfStale(now)
		early := i < largest && (booked < minPressed || booked < maxPressed && excess > 0)
		tail, due, failing := s.book(t, early, minEarly)
		switch {
		case failing && left > capacity/3 && !followersFull:
			// Failing shards keep the pressure up for as long as they fail. That must
			// not turn every append of the others into an object.
			minEarly = capacity / 64
		case failing:
		case due:
			booked++
			fallthrough
		default:
			excess -= tail
		}
	}
}

// stagger seals the largest tail that this broker can, unless a large one is being archived.
// Shards that grow at the same rate would otherwise all be sealed when the log comes under
// pressure, and their uploads together would take the processor from the appends.
func (s scheduler) stagger() {
	var large []*Tracker
	for _, tail := range s.a.opts.Log.Tails() {
		if tail.Bytes < staggerTail {
			break
		}
		if t := s.a.opts.Host.Tracker(tail.ID); t != nil {
			if snap := t.snapshot(); snap.busy() {
				return
			}
			large = append(large, t)
		}
	}
	for _, t := range large {
		if _, due, failing := s.book(t, true, staggerTail); due && !failing {
			return
		}
	}
}

// byTail returns all shards that have entries in the log, the largest tail first.
func (s scheduler) byTail() (list []*Tracker) {
	for _, tail := range s.a.opts.Log.Tails() {
		if t := s.a.opts.Host.Tracker(tail.ID); t != nil {
			list = append(list, t)
		}
	}
	return list
}

// book queues a round if the shard is due for one. With early, a tail of at least minEarly
// bytes is due. It returns the size of the shard's tail in the log.
func (s scheduler) book(t *Tracker, early bool, minEarly int64) (tail int64, due, failing bool) {
	a := s.a
	c := candidate{now: a.clock.now(), snapshot: t.snapshot()} // The tracker is read before the shard.
	st := t.shard.Status()
	tail, failing = a.opts.Log.Tail(st.Number).Bytes, c.failing(&st.View)
	shared, awaited := a.shares(&st, tail), c.wanted != 0 && c.wanted <= st.Commit
	if awaited {
		a.shared.noteAwaited(c.now)
	}
	if shared && c.has(flagServing) {
		early = false // relieve selects those tails.
	}
	c.urgent = early && tail >= minEarly || awaited || c.has(flagEarly)
	if c.busy() {
		if c.urgent {
			a.pool.promote(c.round.task, c.now)
		}
		return tail, false, failing
	}
	c.urgent = c.urgent || tail >= a.gate.segmentBytes(st.Config.SegmentBytes)
	c.deadline = c.dirty + moment(st.Config.SegmentAge)
	if shared && c.dirty != 0 {
		c.deadline = alignedDeadline(c.dirty, st.Config.SegmentAge)
		a.shared.remind(t, c.deadline, c.now)
	}
	if !c.tailDue(&st.View) && !c.has(flagRetire|flagExpire) && !c.mergeReady {
		return tail, false, failing
	}
	c.replica, c.recovered = t.shard.Replica(), a.gate.recoveredSince(c.round.failedAt)
	if !c.due() {
		return tail, false, failing
	}
	r := newRound(t)
	if r.hurried = c.urgent; !shared {
		// A hibernation may wait for a feed and try again. A mark for each attempt would give the feed new work, without end.
		r.skipTail = c.has(flagRetire) && c.replica.Serving && c.dirty == 0 && !unarchived(&st.View)
		return tail, t.submitRound(r, c.now, tail), failing
	}
	// Retention acts on archived records, so it needs them before the close.
	closeFirst := !RemovesRecords(st.Config) && a.packer.healthy()
	r.skipTail = c.replica.Serving && !c.tailDue(&st.View) && (c.dirty == 0 || !c.has(flagRetire) || closeFirst)
	r.closeFirst = r.skipTail && closeFirst && c.has(flagRetire)
	return tail, s.bookShared(r, &c, tail, awaited), failing
}

// candidate is everything that decides whether a shard without a round is due for one.
type candidate struct {
	snapshot
	replica   Replica
	now       moment
	deadline  moment // at which the tail is due because of its age
	urgent    bool   // the tail is a full segment, a client waits for it, or the log needs its space
	recovered bool   // an outage of the bucket has ended since the last round failed
}

// tailDue reports whether the shard has an unconfirmed mark, or a tail that should not wait any longer.
func (c *candidate) tailDue(v *replica.View) bool {
	return v.Marks > 0 || c.dirty != 0 && (c.urgent || c.failing(v) || c.now >= c.deadline)
}

func (c *candidate) due() bool {
	r := &c.replica
	switch {
	case c.has(flagEnded | flagPaused), r.Role >= replica.Stopped:
		return false
	case !r.Serving && (r.Following || !unarchived(&r.View) && !c.has(flagRetire)):
		return false
	case c.now < c.round.retryAt && (c.round.failures > 0 || !r.Serving) && !c.recovered:
		return false
	case r.Marks > 0, c.has(flagRetire) && !c.merging, c.has(flagExpire), c.mergeReady:
		return true
	}
	// There is nothing to seal while all new entries are still on their way to the disk.
	sealable := r.Commit >= r.ArchivedEnd && (r.Committed > r.Archived || r.Last == r.Commit)
	return (sealable || !r.Serving) && c.tailDue(&r.View)
}
