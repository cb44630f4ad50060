package replica

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Position is where a group goes on reading the shard.
type Position struct {
	Group  string
	Offset meta.Offset // the next one that it wants; below the start offset when that moved past it
	Time   meta.Micros // append time of the commit
}

// maxGroups is the most groups that a shard keeps positions of.
const maxGroups = 4096

// positionSize is the encoded size of a position, but for the group's name.
const positionSize = 2 + 8 + 8

func (p *Position) size() int { return positionSize + len(p.Group) }

// Positions are the committed positions, by group: all, or that of one group.
func (d *Durable) Positions(group string) []Position {
	t := &d.state.table
	if group == "" {
		return slices.Clone(t.positions)
	}
	if i, ok := t.group(group); ok {
		return []Position{t.positions[i]}
	}
	return nil
}

// group finds a group's position, or where it belongs.
func (t *table) group(name string) (int, bool) {
	return slices.BinarySearchFunc(t.positions, name, func(p Position, name string) int { return cmp.Compare(p.Group, name) })
}

// place takes a committed position. Next is the log's next offset: nobody has read further.
func (t *table) place(it *item, next meta.Offset) {
	i, known := t.group(it.cmd.group)
	if known {
		t.bytes -= t.positions[i].size()
		t.positions = slices.Delete(t.positions, i, i+1)
	}
	t.placed = it.lsn
	if !it.cmd.forget {
		p := Position{Group: it.cmd.group, Offset: min(it.cmd.start, next), Time: it.time}
		t.positions = slices.Insert(t.positions, i, p)
		t.bytes += p.size()
	}
	if len(t.positions) == 0 {
		t.positions, t.placed = nil, 0
	}
}

// position is a group's position at the end of the log; 0 without one.
func (d *Durable) position(group string) (at meta.Offset, known bool) {
	if lsn := d.over.groups[group]; lsn != 0 {
		c := d.over.at(lsn).cmd
		return c.start, !c.forget
	}
	if i, ok := d.state.table.group(group); ok {
		return d.state.table.positions[i].Offset, true
	}
	return 0, false
}

// proposePosition judges a position at the end of the log. One that is there already is
// a commit that came twice; one that lies below it changes nothing, unless a rewind is
// asked for: a late commit never takes a group back.
func (r *Replica) proposePosition(p *Propose) {
	if err := meta.ValidateGroup(p.Group); err != nil {
		r.refuse(p.ID, err)
		return
	}
	t := r.d.tail
	at, known := r.d.position(p.Group)
	there := known != p.Forget && (p.Forget || at == p.Start)
	switch {
	case r.closed():
		r.negative(p.ID, meta.Errorf(meta.ErrUnavailable, "shard %s: %w", r.shard, errClosed), false)
	case p.Lineage != 0 && p.Lineage != r.d.lineage:
		r.refuse(p.ID, meta.Errorf(meta.ErrConflict, "group %s has read lineage %s of shard %s, which now has lineage %s", p.Group, meta.Hex(p.Lineage), r.shard, meta.Hex(r.d.lineage)))
	case !p.Forget && p.Start > t.next:
		r.negative(p.ID, &meta.OffsetOutOfRange{Asked: p.Start, Start: t.start, End: t.next}, false)
	case there:
		r.unchanged(p.ID)
	case p.ExpectedOffset != nil && *p.ExpectedOffset != at:
		r.negative(p.ID, meta.Errorf(meta.ErrConflict, "group %s was moved by another client: %w", p.Group, &meta.ConditionFailed{Expected: *p.ExpectedOffset, Actual: at}), false)
	case !p.Forget && !p.Rewind && p.Start < at:
		r.unchanged(p.ID)
	case !known && r.crowded():
		r.negative(p.ID, meta.Errorf(meta.ErrExhausted, "shard %s has reached its limit of group positions: delete groups that are not used any more", r.shard), false)
	default:
		c := entry.PositionPayload{Group: p.Group, Forget: p.Forget}
		if !p.Forget {
			c.Offset = p.Start
		}
		r.command(p, entry.Position, c.Encode())
	}
}

// crowded reports whether there is no room for one more group. What is pending counts as
// if all of it were new.
func (r *Replica) crowded() bool {
	return len(r.d.state.table.positions)+len(r.d.over.groups) >= maxGroups ||
		r.d.tableSize()+positionSize+meta.MaxWideNameLen > r.cfg.Limits.TableSoft
}

// tableSize is what the client table may take once all that is pending is committed.
func (d *Durable) tableSize() int {
	return d.state.table.bytes + len(d.over.last)*clientSize + d.over.len()*storedSize + len(d.over.groups)*(positionSize+meta.MaxWideNameLen)
}

// appendPositions encodes the positions of a table that has some.
func (t *table) appendPositions(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(b, uint64(t.placed))
	b = le.AppendUint32(b, uint32(len(t.positions)))
	for _, p := range t.positions {
		b = entry.AppendString16(b, p.Group)
		b = le.AppendUint64(b, uint64(p.Offset))
		b = le.AppendUint64(b, uint64(p.Time))
	}
	return b
}

func (t *table) decodePositions(d *entry.Decoder) {
	t.placed = meta.LSN(d.U64())
	n := count(d, d.Rest()/(positionSize+1), positionSize+1)
	if d.Err() == nil && n == 0 {
		d.Fail("the group positions section is empty")
	}
	t.positions = make([]Position, 0, n)
	for range n {
		p := Position{Group: d.String16(meta.MaxWideNameLen), Offset: meta.Offset(d.U64()), Time: meta.Micros(d.U64())}
		t.positions = append(t.positions, p)
	}
}

// checkPositions refuses positions that no log folds to.
func (s *State) checkPositions(d *entry.Decoder) {
	t := &s.table
	if len(t.positions) > 0 && (t.placed == 0 || t.placed > s.lsn) {
		d.Fail("the newest position is of LSN %d: the log ends at %d", t.placed, s.lsn)
	}
	for i := range t.positions {
		p := &t.positions[i]
		if err := meta.ValidateGroup(p.Group); err != nil {
			d.Fail("%v", err)
			return
		}
		if i > 0 && p.Group <= t.positions[i-1].Group || p.Offset > s.next || p.Time > s.time {
			d.Fail("the position of group %s, offset %d at time %d, does not fit", p.Group, p.Offset, p.Time)
			return
		}
	}
}
