package replica

import (
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// proposeNote closes the shard for good without a batch.
func (r *Replica) proposeNote(p *Propose) {
	switch n := p.Note; {
	case n == nil || !n.Close:
		r.refuse(p.ID, meta.Invalidf("an append without records must close the shard"))
		return
	case !r.admitNote(p):
		return
	case r.closed():
		r.negative(p.ID, meta.Errorf(meta.ErrUnavailable, "shard %s: %w", r.shard, errClosed), false)
		return
	}
	if err := r.conditions(p); err != nil {
		r.negative(p.ID, err, false)
		return
	}
	if e, ok := r.appendNote(p, false); ok {
		a := Answer{ID: p.ID, Applied: AppliedYes, LSN: e.LSN, First: e.Offset, Next: e.Offset, Time: e.Time, WriterSeq: p.Note.Writer.Seq}
		r.wait(waiter{answer: a, lsn: e.LSN, appended: true, archive: p.Level == Archive, offset: e.Offset, closes: true})
	}
}

// appendNote appends a proposal's note. If the replica stops instead, it refuses the proposal.
func (r *Replica) appendNote(p *Propose, withBatch bool) (entry.Header, bool) {
	n := *p.Note
	n.WithBatch = withBatch
	e := r.appendEntry(entry.Note, n.AppendTo(make([]byte, 0, n.Size())), p.Now, false)
	if r.role != Leading {
		r.refuse(p.ID, r.why)
	}
	return e, r.role == Leading
}

// admitNote checks that the shard is open, and that the proposal's note, if it has one, follows the
// earlier ones. Otherwise it answers the proposal and returns false.
func (r *Replica) admitNote(p *Propose) bool {
	if p.Note == nil && !r.d.tail.final() {
		return true
	}
	if n := p.Note; n != nil && (p.Level != Quorum && p.Level != Archive || len(n.StreamSeq) > entry.MaxStreamSeq) {
		r.refuse(p.ID, meta.Invalidf("closing, writers and stream sequences need the acknowledgement level quorum or archive, and a stream sequence has at most %d bytes", entry.MaxStreamSeq))
		return false
	}
	highest, duplicate, err := r.judgeNote(p)
	switch {
	case duplicate:
		a := Answer{ID: p.ID, Applied: AppliedYes, Duplicate: true, OffsetUnknown: true, WriterSeq: highest}
		r.wait(waiter{answer: a, lsn: max(r.d.tail.lsn, r.lastQueued()), stored: true, archive: p.Level == Archive, offset: r.d.tail.next, closes: r.d.tail.final()})
	case err != nil && r.closed(): // The shard may have woken elsewhere.
		r.negative(p.ID, meta.Errorf(meta.ErrUnavailable, "shard %s: %w", r.shard, errClosed), false)
	case err != nil:
		r.negative(p.ID, err, r.d.mayHaveForgottenWriter(p.Note, err))
	default:
		return true
	}
	return false
}

// mayHaveForgottenWriter reports whether a refused request may be the retry of one whose writer was evicted.
func (d *Durable) mayHaveForgottenWriter(n *entry.NotePayload, refusal error) bool {
	if _, refused := errors.AsType[*meta.WriterRefused](refusal); !refused || !n.HasWriter() {
		return false
	}
	_, known := d.lastRequest(n.Writer.ID)
	return !known && len(d.state.table.writers()) == maxWriters
}

// judgeNote applies the rules of the Durable Streams protocol at the end of the log. For a
// duplicate, it returns the writer's highest sequence.
func (r *Replica) judgeNote(p *Propose) (highest uint64, duplicate bool, err error) {
	n, held := p.Note, r.d.tail.noted()
	if held.closedAt != 0 {
		if n != nil && (n.HasWriter() && n.Writer == held.closer || !n.HasWriter() && p.Kind == ProposeNote) {
			return n.Writer.Seq, true, nil
		}
		return 0, false, &meta.StreamClosed{Tail: r.d.tail.next, Lineage: r.d.lineage}
	}
	if n.HasWriter() {
		last, known := r.d.lastRequest(n.Writer.ID)
		switch w := n.Writer; {
		case !known && w.Seq != 0:
			return 0, false, &meta.WriterRefused{Reason: meta.WriterGap, Epoch: w.Epoch}
		case !known && p.Crowded:
			return 0, false, r.crowded("producer")
		case !known, w.Epoch > last.Epoch && w.Seq == 0:
		case w.Epoch > last.Epoch:
			return 0, false, &meta.WriterRefused{Reason: meta.WriterEpochStart, Epoch: last.Epoch}
		case w.Epoch < last.Epoch:
			return 0, false, &meta.WriterRefused{Reason: meta.WriterStaleEpoch, Epoch: last.Epoch, Expected: last.Seq + 1}
		case w.Seq <= last.Seq:
			return last.Seq, true, nil
		case w.Seq != last.Seq+1:
			return 0, false, &meta.WriterRefused{Reason: meta.WriterGap, Epoch: last.Epoch, Expected: last.Seq + 1}
		}
	}
	if n.StreamSeq != "" && n.StreamSeq <= held.streamSeq {
		return 0, false, &meta.WriterRefused{Reason: meta.WriterStreamSeq}
	}
	return 0, false, nil
}
