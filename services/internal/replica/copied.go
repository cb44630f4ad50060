package replica

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// CopiedPosition is the position of a group in a shard that is copied from another system.
type CopiedPosition struct {
	Group    string
	Offset   meta.Offset // It may lie outside the shard's records.
	Metadata string
}

// stored returns the position as a shard that ends at next has it.
func (c CopiedPosition) stored(next meta.Offset) Position {
	p := Position{Group: c.Group, Offset: min(c.Offset, next), Metadata: c.Metadata}
	if c.Offset > next {
		p.ahead = c.Offset
		p.Stamp = entry.Stamp{Generation: 1} // Only a position with a stamp can lie beyond the tail. This is the lowest.
	}
	return p
}

// CheckCopiedPositions returns a [meta.ErrInvalid] if a shard cannot have these positions.
func CheckCopiedPositions(positions []CopiedPosition) error {
	if len(positions) > maxGroups {
		return meta.Invalidf("%d groups have a position: the maximum is %d", len(positions), maxGroups)
	}
	seen := make(map[string]bool, len(positions))
	size := 0
	for _, p := range positions {
		if err := meta.ValidateGroup(p.Group); err != nil {
			return err
		}
		switch {
		case seen[p.Group]:
			return meta.Invalidf("group %s has two positions", p.Group)
		case p.Offset > meta.MaxOffset:
			return meta.Invalidf("the position of group %s is %d: the maximum is %d", p.Group, p.Offset, meta.MaxOffset)
		case len(p.Metadata) > entry.MaxMetadata:
			return meta.Invalidf("the position of group %s has %d bytes of metadata: the maximum is %d", p.Group, len(p.Metadata), entry.MaxMetadata)
		}
		seen[p.Group] = true
		stored := p.stored(0)
		size += int(stored.size())
	}
	if size > defaultGroups {
		return meta.Invalidf("the positions of %d groups take %d bytes with their metadata: the maximum is %d", len(positions), size, defaultGroups)
	}
	return nil
}

// CopiedState returns the state of a shard that was filled without a log, up to an archive mark. It has the offsets from
// start to next, no producers, and positions that have passed [CheckCopiedPositions].
func CopiedState(mark meta.LSN, start, next meta.Offset, lastTime meta.Micros, positions []CopiedPosition) *State {
	s := SalvageState(nil, mark-1, mark, next, lastTime)
	s.TrimTo(start)
	t := &s.table
	for _, copied := range positions {
		p := copied.stored(next)
		p.Time = s.time
		t.positions = append(t.positions, p)
		t.countGroupBytes(p.size())
		t.placed = s.lsn
	}
	slices.SortFunc(t.positions, func(a, b Position) int { return cmp.Compare(a.Group, b.Group) })
	return s
}
