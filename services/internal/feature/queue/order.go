package queue

import (
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// maxBlocked is the most records of an ordered queue that wait for an earlier one of their key.
const maxBlocked = 100_000

// keyHash returns the hash of the record's key and shard, or 0 if it has no key. Keys that collide only wait for
// each other. Stored locks depend on the result.
func (r *Record) keyHash() uint64 {
	if len(r.Key) == 0 {
		return 0
	}
	return xxh3.HashSeed(r.Key, uint64(r.Shard)) | 1
}

// keyOrder makes the records of each key run one at a time, in an ordered queue. Nothing of it is stored. The locks
// between a source shard and the redriven shard are separate; see [keyLocks].
//
// It owns which keys are taken, and the order of the records that wait for each. Of a slot, it owns the field key
// and the change to the state blocked. The caller gives a new state to each slot that stops being blocked.
//
// Invariants:
//   - A key is in waiting exactly while a slot holds it, and at most one slot does.
//   - blocked is the number of blocked slots. Each of them is listed either in waiting or in arriving.
//   - The lists may also have records that were trimmed or cancelled since. Those are skipped.
type keyOrder struct {
	waiting  map[uint64][]meta.Offset // For each key that a slot holds, the blocked slots in their order.
	blocked  int
	unkeyed  []meta.Offset // The slots whose key must be read next, sorted.
	arriving []entry.Due   // The blocked slots of delayed records that have not joined their keys, sorted.
	horizon  meta.Micros   // No record from the cursor on was appended earlier.

	mutations mutations
}

func newKeyOrder(mutations mutations) keyOrder {
	return keyOrder{waiting: map[uint64][]meta.Offset{}, mutations: mutations}
}

// heldKeys returns the number of keys that slots hold.
func (o *keyOrder) heldKeys() int { return len(o.waiting) }

func (o *keyOrder) isHeld(key uint64) bool {
	_, held := o.waiting[key]
	return held
}

func (o *keyOrder) hasBlocked() bool { return o.blocked > 0 }

// full reports whether no more records may wait for their keys.
func (o *keyOrder) full() bool { return o.blocked >= maxBlocked }

func (o *keyOrder) block(s *slot) {
	s.state = blocked
	o.blocked++
}

// claim gives a slot its key, which is 0 for none. It returns false, and blocks the slot, if another one holds that key.
func (o *keyOrder) claim(s *slot, key uint64) bool {
	if key == 0 || o.mutations.ignoreOrder {
		return true
	}
	s.key = key
	waiting, held := o.waiting[key]
	if !held {
		o.waiting[key] = nil
		return true
	}
	o.waiting[key] = append(waiting, s.offset)
	o.block(s)
	return false
}

// release takes the key from a finished slot. It returns the slot that holds the key now, or nil.
func (o *keyOrder) release(s *slot, slots slotTable) *slot {
	key := s.key
	if key == 0 {
		return nil
	}
	s.key = 0
	waiting := o.waiting[key]
	for i, offset := range waiting {
		if next := slots.inState(offset, blocked); next != nil {
			o.waiting[key] = waiting[i+1:]
			o.blocked--
			return next
		}
	}
	delete(o.waiting, key)
	return nil
}

// withdraw ends the wait of a blocked slot that is trimmed or cancelled. The slot has no key to release afterwards.
func (o *keyOrder) withdraw(s *slot) {
	s.key = 0
	o.blocked--
}

// requestKey notes that the record of a slot must be read for its key before anything is delivered.
func (o *keyOrder) requestKey(s *slot) { o.unkeyed = insert(o.unkeyed, s.offset) }

// lacksKeys reports whether the key of a slot has been requested and not set.
func (o *keyOrder) lacksKeys() bool { return len(o.unkeyed) > 0 }

// nextUnkeyed returns the first record whose key must be read. It drops the requests for records that are finished,
// or that are below the shard's start offset.
func (o *keyOrder) nextUnkeyed(slots slotTable, start meta.Offset) (meta.Offset, bool) {
	for o.lacksKeys() {
		offset := o.unkeyed[0]
		if slots[offset] != nil && offset >= start {
			return offset, true
		}
		o.unkeyed = o.unkeyed[1:]
	}
	return 0, false
}

// setKey takes the key of the record that nextUnkeyed has returned.
func (o *keyOrder) setKey(slots slotTable, key uint64) {
	s := slots[o.unkeyed[0]]
	o.unkeyed = o.unkeyed[1:]
	if s.state == blocked { // It is arriving, and claims the key when it joins.
		s.key = key
		return
	}
	_, held := o.waiting[key]
	if !held && s.failures != entry.Done {
		o.claim(s, key)
	}
}

// advanceHorizon takes the append time of the record at the cursor. It reports whether that time is new, so that
// more delayed records may have to go first.
func (o *keyOrder) advanceHorizon(appended meta.Micros) bool {
	if appended <= o.horizon {
		return false
	}
	o.horizon = appended
	return true
}

// dueBeforeCursor returns the latest due time of the delayed records that go before the record at the cursor.
func (o *keyOrder) dueBeforeCursor() meta.Micros {
	if o.mutations.joinEarly {
		return never
	}
	return o.horizon
}

// arrive makes the slot of a delayed record wait until all records that were appended before its due time have
// joined their keys. The key is 0 if it is not known yet.
func (o *keyOrder) arrive(s *slot, key uint64, due meta.Micros) {
	d := entry.Due{Time: due, Offset: s.offset}
	i, _ := slices.BinarySearchFunc(o.arriving, d, entry.Due.Compare)
	o.arriving = slices.Insert(o.arriving, i, d)
	s.key = key
	o.block(s)
}

func (o *keyOrder) hasArrivals() bool { return len(o.arriving) > 0 }

// join lets the first arriving record claim its key, if it is due by a time. It returns the record's slot or nil,
// and the result of the claim.
func (o *keyOrder) join(slots slotTable, dueBy meta.Micros) (s *slot, claimed bool) {
	for o.hasArrivals() && o.arriving[0].Time <= dueBy {
		s = slots.inState(o.arriving[0].Offset, blocked)
		o.arriving = o.arriving[1:]
		if s != nil {
			o.blocked--
			return s, o.claim(s, s.key)
		}
	}
	return nil, false
}
