package queue

import (
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file has the part of a machine that runs the records of each key one at a time.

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

// claim gives a slot its key. It returns false, and blocks the slot, if another one has that key.
func (m *machine) claim(s *slot, key uint64) bool {
	if key == 0 || m.mutations.ignoreOrder {
		return true
	}
	s.key = key
	waiting, taken := m.keys[key]
	if taken {
		s.state, waiting = blocked, append(waiting, s.offset)
		m.blocked++
	}
	m.keys[key] = waiting
	return !taken
}

// lacksKeys reports whether the record of a slot must be read for its key before anything is delivered.
func (m *machine) lacksKeys() bool {
	for len(m.unkeyed) > 0 && (m.slots[m.unkeyed[0]] == nil || m.unkeyed[0] < m.start) {
		m.unkeyed = m.unkeyed[1:]
	}
	return len(m.unkeyed) > 0
}

// setKey gives the first slot that lacks its key that key.
func (m *machine) setKey(key uint64) {
	s := m.slots[m.unkeyed[0]]
	m.unkeyed = m.unkeyed[1:]
	if _, taken := m.keys[key]; s.state == blocked {
		s.key = key
	} else if !taken && s.failures != entry.Done {
		m.claim(s, key)
	}
}

// arrive makes the slot of a delayed record wait until all records that were appended before its due time have
// joined their keys.
func (m *machine) arrive(s *slot, due meta.Micros) {
	d := entry.Due{Time: due, Offset: s.offset}
	i, _ := slices.BinarySearchFunc(m.arriving, d, entry.Due.Compare)
	m.arriving = slices.Insert(m.arriving, i, d)
	s.state = blocked
	m.blocked++
}
