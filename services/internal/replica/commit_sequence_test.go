package replica

import (
	"bytes"
	"errors"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

func inSequence(generation, sequence, since uint64) *CommitDetail {
	d := stamped(1, generation)
	d.Sequence, d.Since = sequence, since
	return d
}

// Rows: G3, G5
func TestCommitsWithASequenceAreAppliedInItsOrder(t *testing.T) {
	w, n := lone(t, Twins{})
	n.append(plain("a", "b", "c", "d"))
	for i, c := range []struct {
		p             Propose
		want          int
		stale, writes bool
	}{
		{Propose{Forget: true, Detail: inSequence(5, 1, 5)}, -1, false, false},
		{Propose{Start: 3, Detail: inSequence(5, 3, 5)}, 3, false, true},
		{Propose{Start: 3, Detail: inSequence(5, 3, 5)}, 3, false, false},
		{Propose{Start: 1, Detail: inSequence(5, 2, 5)}, 3, true, false},
		{Propose{Start: 1, Detail: inSequence(5, 4, 5)}, 1, false, true},
		{Propose{Start: 1, Detail: inSequence(7, 1, 5)}, 1, false, false},
		{Propose{Start: 1, Detail: inSequence(8, 1, 8)}, 1, false, true},
		{Propose{Start: 4, Detail: inSequence(7, 9, 5)}, 1, true, false},
		{Propose{Start: 2, Detail: inSequence(8, 5, 8)}, 2, false, true},
		{Propose{Start: 3}, 3, false, true},
		{Propose{Start: 0, Detail: inSequence(8, 4, 8)}, 3, true, false},
		{Propose{Detail: fence(1, 9)}, 3, false, true},
		{Propose{Forget: true, Detail: inSequence(9, 2, 9)}, -1, false, true},
		{Propose{Start: 4, Detail: inSequence(9, 1, 9)}, -1, true, false},
	} {
		c.p.Group = "g"
		before := n.r.d.Last()
		a := n.place(c.p)
		_, stale := errors.AsType[*StaleStamp](a.Err)
		if wrote := n.r.d.Last() > before; stale != c.stale || !stale && a.Err != nil || wrote != c.writes || n.at("g") != c.want {
			t.Errorf("step %d: error %v, wrote %t, position %d, want stale %t, wrote %t, position %d", i, a.Err, wrote, n.at("g"), c.stale, c.writes, c.want)
		}
	}
	w.same()
}

func TestAPositionBeyondTheTailIsShownAsAtMostTheTail(t *testing.T) {
	w, n := lone(t, Twins{})
	n.append(plain("a", "b"))
	check := func(offset, committed meta.Offset) {
		t.Helper()
		if p := n.r.d.Positions("g")[0]; p.Offset != offset || p.Committed() != committed {
			t.Errorf("position %d, committed %d, want %d and %d", p.Offset, p.Committed(), offset, committed)
		}
	}
	n.place(Propose{Group: "g", Start: 5, Detail: inSequence(1, 1, 1)})
	check(2, 5)

	state := golden.File(t, 2, "state-group-ahead.hex", n.r.d.state.Encode())
	if s, err := DecodeState(state); err != nil || !bytes.Equal(s.Encode(), state) || s.Positions("g")[0].Committed() != 5 {
		t.Errorf("the state changes when it is decoded: %v", err)
	}

	n.append(plain("c", "d"))
	w.run()
	check(4, 5)
	n.place(Propose{Group: "g", Start: 3}) // It is late, so it changes nothing.
	check(4, 5)
	n.append(plain("e", "f"))
	w.run()
	check(5, 5)
	n.place(Propose{Group: "g", Start: 6, ExpectedOffset: new(meta.Offset(5))})
	check(6, 6)
	w.same()
}
