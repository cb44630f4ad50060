package replica

import (
	"cmp"
	"fmt"
	"math"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// admitBatchOf checks a batch against the transaction that its producer has open, and begins the proposal's
// transaction if necessary. Otherwise it answers the proposal and returns false.
func (r *Replica) admitBatchOf(h *batchHeader, p *Propose) bool {
	producer, held := participant.Producer{ID: h.producer, Epoch: h.epoch}, r.d.tail.transactions
	switch {
	case !p.Transactional && (held == nil || held.Of(h.producer) == nil):
		return true
	case !p.Transactional:
		r.negative(p.ID, meta.Invalidf("producer %d has a transaction open, so it cannot append outside of it", h.producer), false)
	case p.Begin != nil && p.Begin.Producer == producer:
		return r.beginTransaction(p)
	case held.Takes(producer, r.d.lineage):
		return true
	default:
		r.negative(p.ID, fmt.Errorf("shard %s: %w", r.shard, participant.ErrNotOpen), false)
	}
	return false
}

// judgeWithin refuses a duplicate whose first copy belongs to an earlier transaction, which may have aborted.
func (r *Replica) judgeWithin(h *batchHeader, v verdict) verdict {
	if o := r.d.tail.transactions.Of(h.producer); v.duplicate && (v.forgotten || v.offset < o.First || o.First == o.Next) {
		return h.gap(seqAfter(h.seq, h.count))
	}
	return v
}

// beginTransaction makes sure that the proposal's transaction is open. Otherwise it answers the proposal
// and returns false.
func (r *Replica) beginTransaction(p *Propose) bool {
	begin, held := *p.Begin, r.d.tail.transactions
	begin.Op, begin.Lineage = participant.Begin, cmp.Or(begin.Lineage, r.d.lineage)
	var err error
	switch o := held.Named(begin); {
	case r.closed():
		err = meta.Errorf(meta.ErrUnavailable, "%w", errClosed)
	case begin.Lineage != r.d.lineage, o != nil && o.Lineage != r.d.lineage:
		err = participant.ErrNotOpen
	case o != nil:
		return true
	default:
		err = cmp.Or(held.Admit(begin), r.admitBytes(participant.BeginBytes))
	}
	if err != nil {
		r.negative(p.ID, fmt.Errorf("shard %s: %w", r.shard, err), false)
		return false
	}
	return r.appendFor(p, entry.Transaction, begin.AppendTo(nil))
}

// appendFor appends an entry that precedes the proposal's own. If the replica stops instead, it refuses the proposal.
func (r *Replica) appendFor(p *Propose, kind entry.Kind, payload []byte) bool {
	if r.appendEntry(kind, payload, p.Now, false); r.role != Leading {
		r.refuse(p.ID, r.why)
	}
	return r.role == Leading
}

// wantedPosition returns what a proposal makes of a group's position. In a transaction that is the position
// which is to wait for the commit.
//
// Commits with a sequence never wait for another transaction. Of those that take effect, the last in that order wins.
func (r *Replica) wantedPosition(p *Propose, held Position) (Position, error) {
	t := r.d.tail
	if p.Begin != nil && (p.Detail == nil || p.Detail.Stamp == (entry.Stamp{}) || p.Detail.Keep || p.Forget) {
		return held, meta.Invalidf("a position in a transaction needs an offset and a stamp")
	}
	var own, other *entry.GroupPayload
	for _, o := range t.transactions.Open() {
		if p.Begin != nil && o.Number == p.Begin.Number {
			own = o.Position(p.Group)
		} else if other == nil {
			other = o.Position(p.Group)
		}
	}
	switch ordered := p.Detail != nil && p.Detail.Sequence != 0; {
	case other == nil && p.Begin == nil:
		return held.commit(p, t.start, t.next)
	case other != nil && (p.Forget || !ordered):
		if _, err := held.commit(p, t.start, t.next); err != nil && p.Begin != nil {
			return held, err // A former owner must abort instead of waiting.
		}
		return held, fmt.Errorf("group %s: %w", p.Group, participant.ErrPending)
	}
	change := *p
	change.Detail = new(*p.Detail)
	change.Detail.Since = math.MaxUint64 // Even an unchanged position gets its ticket.
	want, err := held.commit(&change, t.start, t.next)
	if err != nil || p.Begin == nil {
		return want, err
	}
	if own != nil {
		want, err = positionOf(own, 0).commit(&change, t.start, t.next)
	}
	want.Time, want.transacted = 0, want.Committed()
	return want, err
}

// proposePending appends a position that waits for the end of the proposal's transaction.
func (r *Replica) proposePending(p *Propose, want *Position) {
	e := participant.Entry{Marker: *p.Begin, Position: new(want.payload())}
	e.Op = participant.Position
	if err := cmp.Or(r.d.tail.transactions.AdmitPosition(), r.admitBytes(participant.PositionBytes(e.Position))); err != nil {
		r.negative(p.ID, err, false)
	} else if r.beginTransaction(p) {
		r.command(p, entry.Transaction, e.AppendTo(nil))
	}
}

// proposeTransaction appends an end marker or a spill. No limit, fence or final close refuses them.
func (r *Replica) proposeTransaction(p *Propose) {
	d := entry.NewDecoder(p.Bytes)
	e := participant.TakeEntry(d)
	switch {
	case d.Finish("transaction entry") != nil, !e.Ends() && e.Op != participant.Spill:
		r.refuse(p.ID, meta.Invalidf("the proposal is neither an end marker nor a spill"))
	case r.closed():
		r.negative(p.ID, meta.Errorf(meta.ErrUnavailable, "shard %s: %w", r.shard, errClosed), false)
	case p.Lineage != 0 && p.Lineage != r.d.lineage:
		r.refuse(p.ID, meta.Errorf(meta.ErrConflict, "shard %s has begun a new lineage", r.shard))
	case e.Ends() && !r.d.tail.transactions.Changes(e.Marker):
		r.unchanged(p.ID)
	case e.Op != participant.Commit || r.placePending(p, e.Marker):
		r.command(p, entry.Transaction, p.Bytes)
	}
}

// placePending appends the positions of a committed transaction, except those that a later commit has replaced.
// If the end entry is lost after them, the repeated marker appends the same again.
func (r *Replica) placePending(p *Propose, end participant.Marker) bool {
	o := r.d.tail.transactions.Named(end)
	for i := 0; o != nil && i < len(o.Positions); i++ {
		pending := o.Positions[i]
		held := r.d.position(pending.Group)
		current := cmp.Or(pending.Stamp.Compare(held.Stamp), cmp.Compare(pending.Sequence, held.sequence)) >= 0
		if reached := min(pending.Transacted, held.Committed()); !current && reached > held.transacted {
			held.transacted = reached // A snapshot must still not set the group back below it.
			pending, current = new(held.payload()), true
		}
		if current && !r.appendFor(p, entry.Group, pending.AppendTo(nil)) {
			return false
		}
	}
	return true
}
