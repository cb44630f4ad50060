package replica

import (
	"bytes"
	"slices"

	"github.com/varve-io/varve/meta"
)

// EncodeState returns the shard's state at the commit mark.
func (d *Durable) EncodeState() []byte { return d.state.Encode() }

// TrimTo raises the start offset.
func (s *State) TrimTo(start meta.Offset) { s.start = min(max(s.start, start), s.next) }

// StateAt returns the state that the replica would have if its entries up to an LSN were committed.
func (d *Durable) StateAt(lsn meta.LSN) *State {
	n := d.clone()
	n.advance(lsn)
	return &n.state
}

// Rewind sets each group and queue back to where it was in an earlier state of the shard, and removes those
// that did not exist then. It aborts the open transactions, and reports whether anything has changed. Earlier may be nil.
func (s *State) Rewind(earlier *State) (changed bool) { return s.rewind(earlier, false) }

// RewindPlain is [State.Rewind] that sets no group back below what transactions have committed.
func (s *State) RewindPlain(earlier *State) (changed bool) { return s.rewind(earlier, true) }

func (s *State) rewind(earlier *State, plain bool) (changed bool) {
	t, before := &s.table, s.Encode()
	if len(s.transactions.Open()) > 0 {
		s.transactions = s.transactions.Detached()
	}
	var kept []Position
	for _, p := range t.positions {
		t.countGroupBytes(-p.size())
		was := Position{unset: true}
		if earlier != nil {
			was = earlier.table.position(p.Group)
		}
		switch {
		case plain && p.transacted > was.Offset:
			p.Offset, p.ahead = min(p.Offset, p.transacted), 0
		case was.absent():
			continue
		// A reset may have moved the group back on purpose, and an abandon may have shortened the shard.
		case p.Offset >= was.Offset && was.Queue.within(was.Offset, s.next):
			p = was
			p.Time = min(p.Time, s.time)
		}
		kept = append(kept, p)
		t.countGroupBytes(p.size())
	}
	if t.positions = kept; len(kept) == 0 {
		t.placed = 0
	}
	return !bytes.Equal(before, s.Encode())
}

// RewindEncoded is [State.Rewind] for encoded states. Earlier may be empty.
func RewindEncoded(state, earlier []byte) ([]byte, error) {
	s, err := DecodeState(state)
	var was *State
	if err == nil && len(earlier) > 0 {
		was, err = DecodeState(earlier)
	}
	if err != nil {
		return nil, err
	}
	s.Rewind(was)
	return s.Encode(), nil
}

// SalvageState makes a state for a base whose manifest is lost. The base ends at lsn with the
// offset next, is named by mark, and has no record that was appended after lastTime.
//
// From is an earlier or later state of the same shard, or nil. Its fence token, start offset
// and group positions are kept. Its producers are kept only if it knows every batch of the base.
// The result never names a higher epoch than the lost state did, so a replica that installs it
// cannot win an election against one that has entries after the real base.
func SalvageState(from *State, lsn, mark meta.LSN, next meta.Offset, lastTime meta.Micros) *State {
	s := newState(uint64(defaultExpiry.Microseconds()))
	if from != nil {
		s = from.clone()
	}
	s.salvageNotes(lsn, next)
	s.transactions = s.transactions.Salvaged(lsn, s.next, next)
	if s.lsn > lsn || s.time < lastTime {
		s.time = lastTime
	}
	if s.next < next {
		s.table.clients = nil
	}
	s.table.clients = slices.DeleteFunc(s.table.clients, func(c *client) bool {
		c.batches = slices.DeleteFunc(c.batches, func(b stored) bool { return b.offset >= next })
		return len(c.batches) == 0
	})
	for i := range s.table.positions {
		p := &s.table.positions[i]
		p.Offset, p.Time = min(p.Offset, next), min(p.Time, s.time)
		if p.Queue != nil {
			q := *p.Queue
			q.Ranges = MergeRanges(q.Ranges, nil, p.Offset, next)
			q.Schedule.Spans = clipSpans(q.Schedule.Spans, next)
			q.clipJobs(next)
			p.Queue = q.measured()
		}
	}
	s.table.placed = min(s.table.placed, lsn)
	s.vector = slices.DeleteFunc(s.vector, func(p meta.EpochStart) bool { return p.LSN > lsn })
	if len(s.vector) == 0 {
		s.vector = meta.Vector{{Epoch: 1, LSN: 1}}
	}
	s.epoch, s.closed = s.vector[len(s.vector)-1].Epoch, 0
	s.next, s.start = next, min(s.start, next)
	s.rebase(lsn, mark)
	return &s
}

// ForgetTrims sets the start offset back as far as aborted records can be recognized.
func (s *State) ForgetTrims() { s.start = s.transactions.Forgotten() }
