package replica

import (
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// first is the first LSN that others can be sent from this copy: what lies below is
// in objects that a written manifest names, and may have left the log.
func (d *Durable) first() meta.LSN { return max(d.start, d.state.droppable) }

// baseMark is the archive mark whose entry carries the state just below first. It is
// 0 where that is the row's base, which every copy is given with its row.
func (d *Durable) baseMark() meta.LSN {
	if m := d.state.confirmed; m >= d.start {
		return m
	}
	// The log begins at a leader's base, and no later confirmation is known to be committed.
	// The mark that carried that base is in the log.
	for _, m := range d.state.marks {
		if m.End == d.start {
			return m.LSN
		}
	}
	for _, it := range d.over.items() {
		if it.kind == entry.Mark && it.cmd.end == d.start && it.cmd.from < it.cmd.end {
			return it.lsn
		}
	}
	return 0
}

// lacks reports whether a follower needs the base: it ends below what can be sent, or
// has no epoch in common with this log.
func (r *Replica) lacks(p *peer) bool {
	if p.reconciled {
		return p.match+1 < r.d.first()
	}
	if p.last == 0 {
		return false
	}
	_, known := Diverge(r.vector(), r.d.tail.lsn, p.vector, p.last)
	return !known
}

// sendBase names the mark that the driver attaches. Without one the copy is only
// looked at again after a while: it is given the row's base with its row.
func (r *Replica) sendBase(p *peer) {
	if m := r.d.baseMark(); m != 0 {
		r.ask(p, Message{Kind: MsgBase, First: m, Last: m})
		return
	}
	p.asked, p.age = MsgBase, 0
}

// carried is the base that a mark's entry carries, and its state: the fold to just
// below the mark's end, from where the log goes on, the mark itself included.
func carried(m *Message) (Base, *State, error) {
	if len(m.Entries) == 0 {
		return Base{}, nil, meta.Errorf(meta.ErrCorrupt, "%s without its entry", m.Kind)
	}
	p, err := entry.DecodeMark(m.Entries[0].Payload)
	if err != nil {
		return Base{}, nil, fmt.Errorf("%s of LSN %d: %w", m.Kind, m.First, err)
	}
	s, err := DecodeState(p.State)
	if err == nil && s.lsn+1 != p.End {
		err = meta.Errorf(meta.ErrCorrupt, "%s of LSN %d ends at %d with the state of LSN %d", m.Kind, m.First, p.End, s.lsn)
	}
	return Base{LSN: p.End - 1, State: p.State}, s, err
}

// onBase takes the leader's base in the place of a log that ends below it or has
// nothing to do with it. A copy that loses entries by that is a stranger until it has
// adopted the epoch in full.
func (r *Replica) onBase(m *Message) {
	d := r.d
	b, s, err := carried(m)
	if err != nil {
		r.why = err
		return
	}
	if agreed, known := r.agrees(s.vector, b.LSN); known && agreed == b.LSN {
		r.acknowledge(m, nil) // it came twice
		return
	}
	if d.state.lsn > b.LSN {
		r.why = fmt.Errorf("the leader's base ends at LSN %d, but entries up to %d are known to be committed: the replica waits for a later base", b.LSN, d.state.lsn)
		return
	}
	whole := meta.LSN(0) // to be measured anew
	if r.whole != 0 && d.tail.epoch == d.promise {
		// It is on this leader's log already, who will not measure it again: it counts
		// once it is where it was, and where it had to come.
		whole = max(r.whole, d.tail.lsn)
	}
	if !r.replace(&installation{base: b, lineage: d.lineage, instance: d.instance, stranger: d.stranger || d.tail.lsn > b.LSN}) {
		return
	}
	r.why, r.whole = nil, whole
	r.acknowledge(m, r.vector())
}

// agrees is [Diverge] of this log and another. An empty log that is known to be empty
// agrees with all.
func (r *Replica) agrees(v meta.Vector, last meta.LSN) (agreed meta.LSN, known bool) {
	if r.d.tail.lsn == 0 && !r.d.broken {
		return 0, true
	}
	return Diverge(r.vector(), r.d.tail.lsn, v, last)
}

// onFetchBase takes the best copy's base: this candidate's log ends below it.
func (r *Replica) onFetchBase(m *Message) {
	if r.role != Copying || !r.baseless || m.From != r.peers[r.best].member {
		return
	}
	b, _, err := carried(m)
	if err != nil || b.LSN < r.d.tail.lsn || b.LSN > r.goal {
		r.named = m.From
		return
	}
	if r.replace(&installation{base: b, lineage: r.d.lineage, instance: r.d.instance, stranger: r.d.stranger}) {
		r.baseless, r.named = false, meta.Member{}
		r.fetch()
	}
}
