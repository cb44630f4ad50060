package queue

import "github.com/varve-io/varve/meta"

// rejected is set in the stored failures of a record that a worker has rejected.
const rejected = 1 << 15

type slotState uint8

// The states of an unfinished record. See the package's documentation.
const (
	available slotState = iota
	delayed
	leased
	storing
	dying
	blocked
	withheld
	parked
)

// slot is an unfinished record below the machine's cursor.
type slot struct {
	offset   meta.Offset
	state    slotState
	failures uint16      // As in [entry.Range].
	expiries uint16      // How many of the newest failures are known to be expired leases.
	reported bool        // The newest failure is known to be a worker's report.
	tooLarge bool        // The record is dying, and its dead letter was refused because of its size.
	until    meta.Micros // The end of the lease or of the delay.
	reason   string      // Of the newest failure. It is not stored before the record is a dead letter.
	recorded ticket      // Of the last entry with the slot's hold.

	backoffEnd meta.Micros // Of the back-off after the newest failure. An earlier retry costs no attempt.

	// Owned by [leaseSet].
	lease lease

	// Owned by [keyOrder].
	key uint64 // In an ordered queue, the hash of the key that the slot has or waits for.

	// Owned by [delaySet].
	postponed bool // The delay is stored as a hold.
	forgiven  bool // It follows a failure, and was not asked for by the handler.

	// Owned by [outage].
	probe        bool        // The lease was granted while the queue was probing.
	counted      bool        // The record has been part of a [Streak].
	failingSince meta.Micros // The first of the record's failures that no success of the queue has followed.
}

// noteReport says that a worker has survived the record and has answered.
func (s *slot) noteReport() {
	s.reported = true
	s.expiries = 0
}

// tried reports whether a worker has had the record before.
func (s *slot) tried() bool { return s.failures > 0 || s.reported || s.postponed }

// yields reports whether the record's handler has asked for its delay.
func (s *slot) yields() bool { return s.postponed && !s.forgiven }

// onLastAttempt reports whether one more failure makes the record a dead letter.
func (s *slot) onLastAttempt(maxAttempts uint16) bool { return s.failures+1 >= maxAttempts }

// mustRunAlone reports whether a record must run without others, because it may be crashing its workers. The
// causes of failures are not stored, so one of an earlier machine counts as a crash before the last attempt.
func (s *slot) mustRunAlone(maxAttempts uint16) bool {
	mayHaveCrashed := s.failures > 0 && !s.reported
	if !mayHaveCrashed {
		return false
	}
	return s.expiries >= 2 || s.onLastAttempt(maxAttempts)
}

// slotTable has the slots of a machine by offset. Only the machine adds and removes slots.
type slotTable map[meta.Offset]*slot

// inState returns the slot of an offset if it exists and is in a state. Otherwise it returns nil.
func (t slotTable) inState(offset meta.Offset, state slotState) *slot {
	s := t[offset]
	if s == nil || s.state != state {
		return nil
	}
	return s
}
