package replica

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Position is what a shard keeps of a group.
type Position struct {
	Group string
	// Offset is the next offset that the group will read. It is below the start offset if records
	// were trimmed before the group read them.
	Offset meta.Offset
	Time   meta.Micros // The append time of the commit.

	// The following fields belong to format level 2.
	Stamp       entry.Stamp // The highest stamp of any commit.
	Metadata    string
	LeaderEpoch uint32
	Queue       *Queue // Nil unless the group is a queue.
	unset       bool   // The group has no position. It is kept only for its stamp.

	sequence uint64      // Orders the commits that have the same stamp.
	ahead    meta.Offset // The committed offset if it was beyond the tail, and otherwise 0.

	transacted meta.Offset // Transactions have moved the position up to here.
}

// Committed returns the offset that was committed. Unlike Offset, it may be beyond the tail.
func (p *Position) Committed() meta.Offset { return max(p.Offset, p.ahead) }

// maxGroups is the most groups that a shard keeps positions of.
const maxGroups = 4096

// Encoded sizes, without the group's name and the metadata.
const (
	positionSize      = 2 + 8 + 8
	extendedSize      = positionSize + 1 + 16 + 4 + 2 + plainSettingsSize
	plainSettingsSize = 10
)

// extended reports whether the position needs format level 2.
func (p *Position) extended() bool {
	return p.Stamp != entry.Stamp{} || p.Metadata != "" || p.LeaderEpoch != 0 || p.Queue != nil
}

// absent reports whether there is nothing to keep of the group.
func (p *Position) absent() bool { return p.unset && !p.extended() }

// size is the number of bytes that the position takes in an encoded state.
func (p *Position) size() int {
	switch {
	case p.absent():
		return 0
	case p.Queue != nil:
		return extendedSize + len(p.Group) + len(p.Metadata) + p.Queue.size
	case p.extended():
		return extendedSize + len(p.Group) + len(p.Metadata) + 8*int(bit(p.sequence != 0)+bit(p.ahead != 0)+bit(p.transacted != 0))
	}
	return positionSize + len(p.Group)
}

func (p *Position) payload() entry.GroupPayload {
	g := entry.GroupPayload{
		Group: p.Group, Unset: p.unset, Offset: p.Offset, Time: p.Time, Stamp: p.Stamp, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata,
		Sequence: p.sequence, Ahead: p.ahead, Transacted: p.transacted,
	}
	if p.Queue != nil {
		g.Queue = p.Queue.Settings
	}
	return g
}

// positionOf returns the position that the entry at lsn stores with its payload.
func positionOf(g *entry.GroupPayload, lsn meta.LSN) Position {
	p := Position{
		Group: g.Group, unset: g.Unset, Offset: g.Offset, Time: g.Time, Stamp: g.Stamp, LeaderEpoch: g.LeaderEpoch, Metadata: g.Metadata,
		sequence: g.Sequence, ahead: g.Ahead, transacted: g.Transacted,
	}
	if g.Queue.Valid() {
		p.Queue = Queue{Settings: g.Queue, Generation: lsn}.measured()
	}
	return p
}

// after returns the position after an entry of its group. Start is the shard's start offset.
func (p Position) after(it *item, start meta.Offset) Position {
	switch it.kind {
	case entry.Queue:
		return p.WithProgress(it.cmd.progress, start, it.offset, it.time)
	case entry.Group:
		before := p.Queue
		p = positionOf(it.cmd.state, it.lsn)
		p.Queue = p.Queue.withLocksOf(before)
		if it.cmd.state.KeepsCancelled {
			p = p.withCancellationsOf(before, it.offset)
		}
	default:
		p = Position{Group: it.cmd.group, Offset: it.cmd.start, unset: it.cmd.forget}
	}
	p.Offset, p.Time = min(p.Offset, it.offset), min(cmp.Or(p.Time, it.time), it.time)
	return p
}

// Positions returns the committed position of one group, or those of all groups in the order of
// their names if group is empty. That list leaves out the internal positions.
func (d *Durable) Positions(group string) []Position { return d.state.Positions(group) }

// Positions is [Durable.Positions] for a state.
func (s *State) Positions(group string) []Position {
	all := s.table.positions
	if group != "" {
		all = []Position{s.table.position(group)}
	}
	var list []Position
	for _, p := range all {
		if !p.unset && (group != "" || !p.internal()) {
			p.Offset = min(p.Committed(), s.next)
			list = append(list, p)
		}
	}
	return list
}

func (p *Position) internal() bool { return strings.HasPrefix(p.Group, entry.InternalGroup) }

// InternalGroups returns the names of the committed internal positions.
func (d *Durable) InternalGroups() []string { return d.state.InternalGroups() }

// InternalGroups is [Durable.InternalGroups] for a state.
func (s *State) InternalGroups() (names []string) {
	first, _ := s.table.group(entry.InternalGroup) // They sort last.
	for _, p := range s.table.positions[first:] {
		names = append(names, p.Group)
	}
	return names
}

// WithoutProducers returns a copy of the state that takes less memory. It is only good for reading
// offsets and positions.
func (s *State) WithoutProducers() *State {
	n := *s
	n.table.clients, n.table.writerList, n.table.bytes = nil, nil, n.table.groupBytes
	return &n
}

// LastTime returns the append time of the last entry.
func (s *State) LastTime() meta.Micros { return s.time }

// group returns the index of a group's position, or the index at which it would be inserted.
func (t *table) group(name string) (int, bool) {
	return slices.BinarySearchFunc(t.positions, name, func(p Position, name string) int { return cmp.Compare(p.Group, name) })
}

// position returns a group's position, which is absent if the table has none.
func (t *table) position(group string) Position {
	if i, ok := t.group(group); ok {
		return t.positions[i]
	}
	return Position{Group: group, unset: true}
}

// place applies a committed entry of a group. Start is the shard's start offset.
func (t *table) place(it *item, start meta.Offset) {
	old := t.position(it.cmd.group)
	p := old.after(it, start)
	switch i, known := t.group(p.Group); {
	case known && p.absent():
		t.positions = slices.Delete(t.positions, i, i+1)
	case known:
		t.positions[i] = p
	case !p.absent():
		t.positions = slices.Insert(t.positions, i, p)
	}
	t.countGroupBytes(p.size() - old.size())
	t.placed = it.lsn
	if len(t.positions) == 0 {
		t.positions, t.placed = nil, 0
	}
}

func (t *table) countGroupBytes(n int) {
	t.bytes += n
	t.groupBytes += n
}

// position returns a group's position at the end of the log.
func (d *Durable) position(group string) Position {
	return d.positionAt(group, d.over.byName().groups[group])
}

// positionAt returns a group's position after its entry at lsn. If that entry is committed, or lsn
// is 0, it returns the committed position.
func (d *Durable) positionAt(group string, lsn meta.LSN) Position {
	it := d.over.at(lsn)
	if it == nil {
		return d.state.table.position(group)
	}
	var before Position
	if it.kind == entry.Queue || it.kind == entry.Group && it.cmd.state.Queue.Valid() { // The others replace the whole position.
		before = d.positionAt(group, it.prev)
	}
	return before.after(it, d.tail.start)
}

// positionsVersion returns the lowest version of the state that can hold the table's positions.
func (t *table) positionsVersion() uint16 {
	for i := range t.positions {
		if t.positions[i].extended() {
			return withGroupState
		}
	}
	if len(t.positions) > 0 {
		return withPositions
	}
	return formatVersion
}

// appendPositions encodes the positions of a table that has some.
func (t *table) appendPositions(b []byte, version uint16) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(b, uint64(t.placed))
	b = le.AppendUint32(b, uint32(len(t.positions)))
	for i := range t.positions {
		p := &t.positions[i]
		if version == withGroupState {
			b = append(b, bit(p.extended()))
		}
		if !p.extended() {
			b = entry.AppendString16(b, p.Group)
			b = le.AppendUint64(b, uint64(p.Offset))
			b = le.AppendUint64(b, uint64(p.Time))
			continue
		}
		g := p.payload()
		if b = g.AppendTo(b); p.Queue != nil {
			b = p.Queue.append(b)
		}
	}
	return b
}

func (t *table) decodePositions(d *entry.Decoder, version uint16) {
	t.placed = meta.LSN(d.U64())
	n := count(d, d.Rest()/(positionSize+1), positionSize+1)
	if d.Err() == nil && n == 0 {
		d.Fail("the group positions section is empty")
	}
	t.positions = make([]Position, 0, n)
	for range n {
		p := decodePosition(d, version == withGroupState && d.Bool())
		t.positions = append(t.positions, p)
		t.countGroupBytes(p.size())
	}
	if d.Err() == nil && t.positionsVersion() != version {
		d.Fail("the group positions do not need version %d", version)
	}
}

func decodePosition(d *entry.Decoder, extended bool) Position {
	if !extended {
		return Position{Group: d.String16(meta.MaxWideNameLen), Offset: meta.Offset(d.U64()), Time: meta.Micros(d.U64())}
	}
	g := d.GroupPayload()
	p := positionOf(&g, 0)
	if p.Queue != nil {
		p.Queue = decodeQueue(d, g.Queue)
	}
	if d.Err() == nil && !p.extended() {
		d.Fail("the position of group %s does not need the extended form", p.Group)
	}
	return p
}

// checkPositions refuses positions that no log can produce.
func (s *State) checkPositions(d *entry.Decoder) {
	t := &s.table
	if len(t.positions) > 0 && (t.placed == 0 || t.placed > s.lsn) {
		d.Fail("the newest position is of LSN %d: the log ends at %d", t.placed, s.lsn)
	}
	for i := range t.positions {
		p := &t.positions[i]
		if err := entry.ValidateStoredGroup(p.Group); err != nil {
			d.Fail("%v", err)
			return
		}
		if i > 0 && p.Group <= t.positions[i-1].Group || p.Offset > s.next || p.Time > s.time || !p.Queue.within(p.Offset, s.next) {
			d.Fail("the position of group %s, offset %d at time %d, does not fit", p.Group, p.Offset, p.Time)
			return
		}
	}
}
