package replica

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// item is what the fold needs of an entry: what lies above the commit mark is
// kept as items, so that a commit can fold it and a truncation drop it.
type item struct {
	kind   entry.Kind
	epoch  meta.Epoch
	lsn    meta.LSN
	offset meta.Offset
	time   meta.Micros
	batch  batchHeader
	prev   meta.LSN // the previous pending entry of the same producer or group; 0: none
	cmd    *command // nil for batches, opening entries and close
	// note is the note that takes effect with this entry: its own, or for a batch that of the entry
	// before. [point.apply] sets it.
	note *entry.NotePayload
}

// command is what a command's payload says.
type command struct {
	token  string      // Fence
	strict bool        // Fence
	start  meta.Offset // Trim; Mark: start offset as of its end; Position: the offset
	group  string      // Position, Group, Queue
	forget bool        // Position
	due    bool        // Confirm: a slice is due; like [point.told], it is not encoded

	state    *entry.GroupPayload // Group
	progress *entry.QueuePayload // Queue
	keep     entry.EvictPayload  // Evict
	note     *entry.NotePayload  // Note

	transaction *participant.Entry // Transaction

	from, end, parent meta.LSN    // Mark
	next              meta.Offset // Mark: end of the offsets of its segment or slice; 0 with neither
	mark              meta.LSN    // Confirm
}

func itemOf(e *entry.Entry) (item, error) {
	it := item{kind: e.Kind, epoch: e.Epoch, lsn: e.LSN, offset: e.Offset, time: e.Time}
	if err := e.Understood(); err != nil {
		return it, err
	}
	var err error
	switch e.Kind {
	case entry.Batch:
		it.batch, err = parseBatch(e.Payload)
	case entry.Note:
		it.cmd = &command{}
		it.cmd.note, err = entry.DecodeNote(e.Payload)
	default:
		err = it.decodeCommand(e)
	}
	if err != nil {
		return it, meta.Errorf(meta.ErrCorrupt, "entry LSN %d: %w", e.LSN, err)
	}
	return it, nil
}

// decodeCommand decodes the entries that are no part of an append. Their payloads need much stack, which the
// goroutine of every appending connection would otherwise keep.
func (it *item) decodeCommand(e *entry.Entry) (err error) {
	switch e.Kind {
	case entry.Open:
		_, err = entry.DecodeOpen(e.Payload)
	case entry.Fence:
		var p entry.FencePayload
		p, err = entry.DecodeFence(e.Payload)
		it.cmd = &command{token: p.Token, strict: p.Strict}
	case entry.Trim:
		var p entry.TrimPayload
		p, err = entry.DecodeTrim(e.Payload)
		it.cmd = &command{start: p.Start}
	case entry.Mark:
		var p entry.MarkPayload
		p, err = entry.DecodeMark(e.Payload)
		it.cmd = &command{start: p.StartOffset, from: p.Start, end: p.End, parent: p.Parent, next: p.NextOffset()}
	case entry.Confirm:
		var p entry.ConfirmPayload
		p, err = entry.DecodeConfirm(e.Payload)
		it.cmd = &command{mark: p.Mark, due: p.SliceDue}
	case entry.Position:
		var p entry.PositionPayload
		p, err = entry.DecodePosition(e.Payload)
		it.cmd = &command{group: p.Group, forget: p.Forget, start: p.Offset}
	case entry.Group:
		var p entry.GroupPayload
		p, err = entry.DecodeGroup(e.Payload)
		it.cmd = &command{group: p.Group, state: &p}
	case entry.Queue:
		var p entry.QueuePayload
		p, err = entry.DecodeQueue(e.Payload)
		it.cmd = &command{group: p.Group, progress: &p}
	case entry.Evict:
		it.cmd = &command{}
		it.cmd.keep, err = entry.DecodeEvict(e.Payload)
	case entry.Transaction:
		d := entry.NewDecoder(e.Payload)
		it.cmd = &command{transaction: participant.TakeEntry(d)}
		err = d.Finish("transaction entry")
	case entry.Close:
		if len(e.Payload) > 0 {
			err = meta.Errorf(meta.ErrCorrupt, "close entry has a payload of %d bytes", len(e.Payload))
		}
	}
	return err
}

// records is how many offsets the entry takes.
func (it *item) records() meta.Offset {
	if it.kind == entry.Batch {
		return meta.Offset(it.batch.count)
	}
	return 0
}

// ofGroup reports whether the entry changes the state of a group.
func (it *item) ofGroup() bool { return it.cmd != nil && it.cmd.group != "" }

// groupGrowth returns the most bytes that an entry of a group can add to the encoded state.
func (it *item) groupGrowth() int {
	switch it.kind {
	case entry.Queue:
		return progressGrowth(it.cmd.progress)
	case entry.Group:
		p := positionOf(it.cmd.state, it.lsn)
		return p.size()
	}
	return positionSize + len(it.cmd.group)
}

// overlay holds the items above the commit mark, in order.
type overlay struct {
	queue fifo[item]
	last  map[int64]meta.LSN // each producer's last pending batch
	named *pendingByName     // nil until a group or a writer has an item, which keeps an idle shard small
}

// pendingByName indexes the items of groups and writers.
type pendingByName struct {
	groups  map[string]meta.LSN         // each group's last pending entry
	writers map[entry.WriterID]meta.LSN // each writer's last pending request

	groupBytes int // the sum of groupGrowth over the items
}

// byName returns the index for reading. Its maps may be nil.
func (o *overlay) byName() pendingByName {
	if o.named == nil {
		return pendingByName{}
	}
	return *o.named
}

func (o *overlay) items() []item { return o.queue.all() }
func (o *overlay) len() int      { return o.queue.len() }

// at is the item with that LSN, or nil.
func (o *overlay) at(lsn meta.LSN) *item {
	s := o.items()
	if len(s) == 0 || lsn < s[0].lsn || lsn > s[len(s)-1].lsn {
		return nil
	}
	return &s[lsn-s[0].lsn]
}

func (o *overlay) push(it item) {
	if it.kind == entry.Batch && it.batch.producer >= 0 {
		if o.last == nil {
			o.last = map[int64]meta.LSN{}
		}
		it.prev = o.last[it.batch.producer]
		o.last[it.batch.producer] = it.lsn
	}
	if o.named == nil && (it.ofGroup() || it.ofWriter()) {
		o.named = &pendingByName{groups: map[string]meta.LSN{}, writers: map[entry.WriterID]meta.LSN{}}
	}
	if it.ofGroup() {
		it.prev = o.named.groups[it.cmd.group]
		o.named.groups[it.cmd.group] = it.lsn
		o.named.groupBytes += it.groupGrowth()
	}
	if it.ofWriter() {
		o.named.writers[it.note.Writer.ID] = it.lsn
	}
	o.queue.push(it)
}

// pop takes the first item, which was committed.
func (o *overlay) pop() item {
	it := o.queue.pop()
	if it.kind == entry.Batch && it.batch.producer >= 0 && o.last[it.batch.producer] == it.lsn {
		delete(o.last, it.batch.producer)
	}
	if it.ofGroup() {
		o.named.groupBytes -= it.groupGrowth()
		if o.named.groups[it.cmd.group] == it.lsn {
			delete(o.named.groups, it.cmd.group)
		}
	}
	if it.ofWriter() && o.named.writers[it.note.Writer.ID] == it.lsn {
		delete(o.named.writers, it.note.Writer.ID)
	}
	return it
}

// rest gives back what an empty overlay keeps.
func (o *overlay) rest() {
	if o.len() == 0 {
		*o = overlay{}
	}
}

// cut drops every item above lsn.
func (o *overlay) cut(lsn meta.LSN) {
	kept := o.items()
	for len(kept) > 0 && kept[len(kept)-1].lsn > lsn {
		kept = kept[:len(kept)-1]
	}
	*o = copied(kept)
}

func copied(items []item) (o overlay) {
	for _, it := range items {
		o.push(it)
	}
	return o
}
