package model

import "maps"

// A trim moves groups over the offsets without a record that it removes. It leaves a group where it is if it cannot
// read those offsets in time, or if their transaction is still open. This file has the checks that allow for that.

// trimUnsure is [stream.trim] for a trim that may have moved each group only a part of the way.
func (r *run) trimUnsure(s *stream, number uint32, before uint64) {
	sh := s.shards[number]
	former := maps.Clone(sh.positions)
	s.trim(number, before)
	for _, group := range sortedKeys(former) {
		least, most := former[group], sh.positions[group]
		if least == most {
			continue
		}
		p := place{s, number}
		got := r.positionOf(p, group)
		if got < least || got > most {
			fail("%s is %d after a trim before %d, want %d to %d", p.position(group), got, before, least, most)
		}
		sh.positions[group] = got
	}
}

// sawPosition notes a read of a group's position, which a trim may have moved since its last commit.
func (o *observations) sawPosition(b *burst, p place, group string, during span, offset uint64) {
	o.note(p.position(group), during, "read", offset, func(state any) (bool, any) {
		return b.verdict.mayPass(p, during, state.(uint64), offset), offset
	})
}

// mayPass reports whether the burst's trims can have moved a position from one offset to another by the end of a span.
func (v *verdict) mayPass(p place, during span, from, to uint64) bool {
	if from == to {
		return true
	}
	if to < from || to > v.trimmed(p, during) {
		return false
	}
	for _, value := range v.logs[p][from:to] {
		a := v.byValue[value]
		aborted := a != nil && a.decision != nil && !a.decision.commit
		if value != "" && !aborted {
			return false
		}
	}
	return true
}

// observeIdleGroups takes over the positions of the groups that precede the burst. Only its trims may have moved them.
func (v *verdict) observeIdleGroups(r *run, p place, sh *shard, during span) {
	for _, group := range sortedKeys(p.former().positions) {
		offset := p.former().positions[group]
		if offset < v.trimmed(p, during) {
			got := r.positionOf(p, group)
			if !v.mayPass(p, during, offset, got) {
				fail("%s has moved from %d to %d without a commit", p.position(group), offset, got)
			}
			offset = got
		}
		sh.positions[group] = offset
	}
}
