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
	until    meta.Micros // The end of the lease or of the delay.
	limit    meta.Micros // The lease cannot be extended beyond this time.
	assured  meta.Micros // A strict worker that has extended the lease does not give it up before this time.
	key      uint64      // In an ordered queue, the hash of the key that the slot has or waits for.
	serial   uint64      // Of the newest lease.
	reason   string      // Of the newest failure. It is not stored before the record is a dead letter.

	recorded  ticket // Of the last entry with the slot's hold.
	millis    uint32 // The stored length of the lease, or 0 if the lease is not stored.
	unclaimed bool   // No worker may hold the lease: it is inherited and was not used since, or its extension came late.
	postponed bool   // The delay is stored as a hold.
	forgiven  bool   // It follows a failure, and was not asked for by the handler.
	probe     bool   // The lease was granted while the queue was probing.
	counted   bool   // The record has been part of a [Streak].
}

// tried reports whether a worker has had the record before.
func (s *slot) tried() bool { return s.failures > 0 || s.reported || s.postponed }

// yields reports whether the record's handler has asked for its delay.
func (s *slot) yields() bool { return s.postponed && !s.forgiven }

// onLastAttempt reports whether one more failure makes the record a dead letter.
func (s *slot) onLastAttempt(maxAttempts uint16) bool { return s.failures+1 >= maxAttempts }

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
