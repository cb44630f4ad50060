package queue

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// delaySet keeps records from being delivered before their time. A record waits in one of two ways. After a failure
// or a postponement, its slot is in the state delayed. If its producer has given it a due time, it usually has no
// slot, and is in the [schedule].
//
// It owns the schedule, the clock of due times, the back-off and the postponements of earlier terms. Of a slot, it
// owns the fields postponed and forgiven, and the change to the state delayed. A lane scans the schedule directly.
//
// Invariants:
//   - No delayed slot ends its wait before deadline.
//   - Due times follow the clock of the shard's append times. All other times follow the machine's clock.
//   - A record is added to the schedule only if the cluster can store one.
type delaySet struct {
	policy entry.QueuePolicy
	pushes bool   // The queue has a push, which has a default back-off of its own.
	salt   uint64 // For the jitter of the back-off.

	deadline  meta.Micros
	postponed map[meta.Offset]entry.Hold // The records from the cursor on that earlier terms have postponed.

	schedule     schedule
	lastAddition ticket      // Of the last entry that has added records to the schedule.
	skew         meta.Micros // How far the clock of due times is ahead of the machine's.

	mutations mutations
}

func newDelaySet(stored entry.Schedule, salt uint64, mutations mutations) delaySet {
	return delaySet{
		salt:      salt,
		deadline:  never,
		postponed: map[meta.Offset]entry.Hold{},
		schedule:  newSchedule(stored),
		mutations: mutations,
	}
}

// configure applies the committed settings of the queue.
func (d *delaySet) configure(settings entry.QueueSettings) {
	d.policy = settings.Options.Policy
	d.pushes = settings.Options.Push.URL != ""
}

// observe takes the clock of due times from the current state of the shard.
func (d *delaySet) observe(now meta.Micros, st *State) {
	d.skew = st.Now - now
}

// dueClock converts a time of the machine to the clock of due times.
func (d *delaySet) dueClock(now meta.Micros) meta.Micros { return now + d.skew }

// retryDelay returns how long a record waits after its current attempt has failed.
func (d *delaySet) retryDelay(s *slot, settlement *Settlement) time.Duration {
	if d.policy.RetryMillis == 0 && settlement.UseBackoff == On && !d.pushes {
		return max(defaultBackoff(s.failures), settlement.Duration)
	}
	if d.policy.RetryMillis == 0 || settlement.UseBackoff == Off {
		return settlement.Duration
	}
	if settlement.UseBackoff == On {
		return d.backoff(s)
	}
	return max(d.backoff(s), settlement.Duration)
}

// defaultBackoff returns the delay in a queue that sets none, for a record that had some failures before. The first
// retries are quick, and those of the default number of attempts last about an hour.
func defaultBackoff(failures uint16) time.Duration {
	const first, longest = 250 * time.Millisecond, 20 * time.Minute
	return min(first<<(2*min(failures, 7)), longest)
}

// backoff returns a delay that doubles with each failure. Its jitter is up to half of it, and depends only on the lease.
func (d *delaySet) backoff(s *slot) time.Duration {
	first := uint64(d.policy.RetryMillis)
	defaultLongest := min(first<<8, uint64(MaxDelay.Milliseconds()))
	longest := cmp.Or(uint64(d.policy.MaxRetryMillis), defaultLongest)

	base := first << min(s.failures, 32)
	base = min(base, longest*2/3) // The longest delays have jitter too.
	base = max(base, first)
	base = min(base, longest)

	maxJitter := min(base/2, longest-base)
	jitter := rand.NewPCG(s.lease.serial, d.salt).Uint64() % (maxJitter + 1)
	return millis(uint32(base + jitter))
}

// mustWait reports whether the delay of a slot has not passed.
func (d *delaySet) mustWait(now meta.Micros, s *slot) bool {
	return s.until > now && !d.mutations.ignoreDelay
}

// wait puts a slot into the state delayed.
func (d *delaySet) wait(s *slot) {
	s.state = delayed
	d.watch(s)
}

// watch makes the deadline cover a delayed slot.
func (d *delaySet) watch(s *slot) { d.deadline = min(d.deadline, s.until) }

// resetDeadline forgets the deadline. The caller then calls watch for each slot that stays delayed.
func (d *delaySet) resetDeadline() { d.deadline = never }

// delayUntilDue sets the delay of a record that has a due time and is not in the schedule.
func (d *delaySet) delayUntilDue(s *slot, due meta.Micros) { s.until = due - d.skew }

// postpone sets a delay that costs no attempt. forgiven says that it follows a failure.
func (d *delaySet) postpone(s *slot, until meta.Micros, forgiven bool) {
	s.until = until
	s.postponed = true
	s.forgiven = forgiven
}

// endPostponement takes a slot that is about to be leased.
func (d *delaySet) endPostponement(s *slot) { s.postponed = false }

// inherit notes that an earlier term has postponed a record that has no slot yet.
func (d *delaySet) inherit(offset meta.Offset, hold entry.Hold) { d.postponed[offset] = hold }

// inherited returns the postponement of a record that has no slot yet.
func (d *delaySet) inherited(offset meta.Offset) (hold entry.Hold, found bool) {
	hold, found = d.postponed[offset]
	return hold, found
}

// moveInherited moves the postponement of a record, if it has one, to its new slot.
func (d *delaySet) moveInherited(s *slot) {
	hold, found := d.postponed[s.offset]
	delete(d.postponed, s.offset)
	s.postponed = found
	s.forgiven = hold.Failed
}

// add puts a record into the schedule. If it returns false, the record needs a slot.
func (d *delaySet) add(record entry.Due, crowded bool) bool {
	return d.schedule.add(record, crowded)
}

// rewindFor lets an empty schedule accept a record that is not due yet. A wrong clock may have left the place of
// the last released record in the future. The caller knows that no unfinished record depends on that place.
func (d *delaySet) rewindFor(now, due meta.Micros) {
	if due > d.dueClock(now) && len(d.schedule.spans) == 0 {
		d.schedule.released = entry.Due{}
	}
}

// release removes and returns the earliest scheduled record, if it is due now and by dueBy, and is below the cursor.
func (d *delaySet) release(now, dueBy meta.Micros, cursor meta.Offset) (entry.Due, bool) {
	record, known := d.schedule.earliest()
	if !known {
		return entry.Due{}, false
	}
	isDue := record.Time <= min(d.dueClock(now), dueBy) || d.mutations.releaseEarly
	if !isDue {
		return entry.Due{}, false
	}
	if record.Offset >= cursor {
		return entry.Due{}, false
	}
	d.schedule.release()
	return record, true
}

// untilNextDue returns the time until the earliest scheduled record is due. It is 0 if that record is due already,
// or is not in memory.
func (d *delaySet) untilNextDue(now meta.Micros) meta.Micros {
	record, known := d.schedule.earliest()
	if !known {
		return 0
	}
	return max(record.Time-d.dueClock(now), 0)
}

// awaitsScan reports whether a record that is not in memory may be due.
func (d *delaySet) awaitsScan(now meta.Micros) bool {
	record, known := d.schedule.earliest()
	return !known && record.Time <= d.dueClock(now)
}

// isScheduled reports whether a record that was not cancelled waits in the schedule.
func (d *delaySet) isScheduled(record entry.Due) bool { return d.schedule.spanOf(record) != nil }

// isScanning reports whether a record waits in a span that is being scanned.
func (d *delaySet) isScanning(record entry.Due) bool {
	span := d.schedule.spanOf(record)
	return span != nil && span.scanning
}

// remove takes out a record that is scheduled and is not being scanned.
func (d *delaySet) remove(record entry.Due) { d.schedule.remove(d.schedule.spanOf(record), record) }

// advance lets the shard forget the cancellations that are due.
func (d *delaySet) advance(now meta.Micros) { d.schedule.advance(d.dueClock(now)) }

// countRemoved counts records that no worker has finished. The count is stored with the schedule.
func (d *delaySet) countRemoved(n uint64, crowded bool) {
	if crowded && d.schedule.stored.Sequence == 0 { // A full shard would refuse a first schedule.
		return
	}
	d.schedule.edit().Removed += n
}

// dirty reports whether the schedule has changed since the last flush.
func (d *delaySet) dirty() bool { return d.schedule.change != nil }

// flush returns the change of the schedule for the entry with a ticket, or nil.
func (d *delaySet) flush(t ticket) *entry.ScheduleChange {
	change := d.schedule.flush()
	if change == nil {
		return nil
	}
	if len(change.Deferred) > 0 {
		d.lastAddition = t
	}
	if d.mutations.keepDeferred {
		change.Reopened = nil
	}
	return change
}

// additionsTicket returns the ticket of the entry that stores the records added so far, given that of the next entry.
func (d *delaySet) additionsTicket(next ticket) ticket {
	if d.dirty() && len(d.schedule.change.Deferred) > 0 {
		return next
	}
	return d.lastAddition
}
