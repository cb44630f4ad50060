package replica

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Rows: S1, S2
func TestASliceMarkArchivesCommittedRecordsOnceItIsConfirmedInItsLineage(t *testing.T) {
	w, n := lone(t, Twins{})
	waiting := n.propose(Propose{Kind: ProposeBatch, Bytes: plain("a"), Level: Archive})
	w.run()
	s, _ := n.r.Seal()
	markUpTo := func(next meta.Offset) uint64 {
		p := entry.MarkPayload{Start: s.Start, End: s.End, Level: s.Level, State: s.State, Slice: &entry.Slice{NextOffset: next}}
		id := n.propose(Propose{Kind: ProposeMark, Bytes: p.Encode()})
		w.run()
		return id
	}
	if a := n.answer(markUpTo(2)); !errors.Is(a.Err, meta.ErrInvalid) {
		t.Fatalf("a mark of an uncommitted offset got %v, want ErrInvalid", a.Err)
	}
	mark := n.good(markUpTo(1)).LSN
	foreign := n.propose(Propose{Kind: ProposeConfirm, LSN: mark, Lineage: n.r.d.lineage + 1})
	w.run()
	if a := n.answer(foreign); !errors.Is(a.Err, meta.ErrConflict) {
		t.Fatalf("a confirmation from another lineage got %v, want ErrConflict", a.Err)
	}
	n.silent(waiting)
	if v := n.r.Status(); v.Archived != 1 || v.Droppable != 1 {
		t.Fatalf("before the confirmation: archived offset %d, droppable LSN %d, want 1 and 1", v.Archived, v.Droppable)
	}
	n.propose(Propose{Kind: ProposeConfirm, LSN: mark, Lineage: n.r.d.lineage})
	w.run()
	n.good(waiting)
	if v := n.r.Status(); v.Droppable != s.End {
		t.Errorf("after the confirmation: droppable LSN %d, want %d", v.Droppable, s.End)
	}
}
