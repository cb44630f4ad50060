package main

import (
	"errors"
	"fmt"
)

// groupHistory checks what the members of a group report, in the order in which it happens. A
// tenure is one ownership of a shard, from OnAssigned on.
type groupHistory struct {
	tenures  int
	shards   [groupShards]shardHistory
	problems []error
}

type shardHistory struct {
	tenure    int    // That delivered last.
	next      uint64 // The offset that this tenure must deliver next.
	reached   uint64 // Every offset below it has been delivered.
	committed uint64 // The highest commit that was acknowledged.
}

// newTenure returns a number that is higher than those of all earlier tenures.
func (h *groupHistory) newTenure() int {
	h.tenures++
	return h.tenures
}

func (h *groupHistory) fail(format string, args ...any) {
	const most = 10
	if len(h.problems) < most {
		h.problems = append(h.problems, fmt.Errorf(format, args...))
	}
}

func (h *groupHistory) delivered(shard uint32, tenure int, offset uint64) {
	s := &h.shards[shard]
	switch {
	case tenure < s.tenure:
		h.fail("shard %d had two owners: the earlier one got offset %d after the later one had begun", shard, offset)
		return
	case offset > s.reached:
		h.fail("shard %d: offsets %d to %d were skipped", shard, s.reached, offset-1)
	case offset < s.committed:
		h.fail("shard %d: offset %d was delivered after the commit of %d was acknowledged", shard, offset, s.committed)
	case tenure == s.tenure && offset != s.next:
		h.fail("shard %d: an owner got offset %d, want %d", shard, offset, s.next)
	}
	s.tenure, s.next, s.reached = tenure, offset+1, max(s.reached, offset+1)
}

func (h *groupHistory) committed(shard uint32, offset uint64) {
	h.shards[shard].committed = max(h.shards[shard].committed, offset)
}

// verdict returns the problems, given the final next offset of each shard.
func (h *groupHistory) verdict(tails []uint64) error {
	for shard, tail := range tails {
		if reached := h.shards[shard].reached; reached < tail || tail == 0 {
			h.fail("shard %d: %d of %d records were delivered, want all and at least one", shard, reached, tail)
		}
	}
	return errors.Join(h.problems...)
}
