package replica

import (
	"errors"
	"fmt"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// place commits a group's position and returns the answer.
func (n *node) place(p Propose) Answer {
	p.Kind = ProposePosition
	id := n.propose(p)
	n.w.run()
	return n.answer(id)
}

// at is where a group is, -1 for nowhere.
func (n *node) at(group string) int {
	for _, p := range n.r.d.Positions(group) {
		return int(p.Offset)
	}
	return -1
}

// Rows: B134, B144. What a commit may do, and what it may not.
func TestPositions(t *testing.T) {
	w, n := lone(t, Twins{})
	n.append(plain("a", "b", "c", "d"))
	n.propose(Propose{Kind: ProposeTrim, Start: 2})
	w.run()
	long := string(make([]byte, meta.MaxNameLen+1))
	for i, c := range []struct {
		p       Propose
		want    int // where the group is then
		refused error
		same    bool
	}{
		{Propose{Start: 5}, -1, &meta.OffsetOutOfRange{Asked: 5, Start: 2, End: 4}, false},
		{Propose{Forget: true}, -1, nil, true},
		{Propose{Start: 3, ExpectedOffset: at(1)}, -1, &meta.ConditionFailed{Expected: 1}, false},
		{Propose{Start: 1, ExpectedOffset: at(0)}, 1, nil, false}, // below the start: it goes on there
		{Propose{Start: 1, ExpectedOffset: at(0)}, 1, nil, true},  // the same again
		{Propose{Start: 3, ExpectedOffset: at(0)}, 1, &meta.ConditionFailed{Actual: 1}, false},
		{Propose{Start: 3}, 3, nil, false},
		{Propose{Start: 2}, 3, nil, true}, // a late one
		{Propose{Start: 2, Rewind: true}, 2, nil, false},
		{Propose{Start: 4, Lineage: lineage}, 4, nil, false},
		{Propose{Start: 3, Rewind: true, Lineage: lineage - 1}, 4, meta.ErrConflict, false},
		{Propose{Forget: true, ExpectedOffset: at(3)}, 4, &meta.ConditionFailed{Expected: 3, Actual: 4}, false},
		{Propose{Forget: true, Start: 9}, -1, nil, false},
		{Propose{Start: 0}, 0, nil, false},
		{Propose{Group: "a/b"}, 0, meta.ErrInvalid, false},
		{Propose{Group: long}, 0, meta.ErrInvalid, false},
	} {
		if c.p.Group == "" {
			c.p.Group = "g"
		}
		a := n.place(c.p)
		if c.refused == nil != (a.Err == nil) || c.refused != nil && !errors.Is(a.Err, c.refused) && !alike(a.Err, c.refused) || a.NoEffect != c.same {
			t.Errorf("%d: %+v, want %v", i, a, c.refused)
		}
		if got := n.at("g"); got != c.want {
			t.Errorf("%d: the group is at %d, want %d", i, got, c.want)
		}
	}
	n.propose(Propose{Kind: ProposeClose})
	if a := n.place(Propose{Group: "g", Start: 4}); !errors.Is(a.Err, meta.ErrUnavailable) {
		t.Errorf("after the close: %+v", a)
	}
	w.same()
}

// alike reports whether an error holds one with the same figures.
func alike(err, want error) bool {
	var out *meta.OffsetOutOfRange
	var failed *meta.ConditionFailed
	return errors.As(err, &out) && fmt.Sprint(out) == fmt.Sprint(want) || errors.As(err, &failed) && fmt.Sprint(failed) == fmt.Sprint(want)
}

// A position is answered, and shown, once it is committed. One that was not goes with
// its log, and the checkpoint that held it has it nowhere.
// Rows: E31, W11, B134, B135
func TestE31_PositionsWaitForTheirCommit(t *testing.T) {
	twin(t, Twins{FoldOverlay: true}, func(t *testing.T, twins Twins) {
		w, ns := three(t, twins)
		ns[0].append(plain("a", "b", "c"))
		w.run()
		must(ns[0].place(Propose{Group: "g", Start: 1}).Err == nil, "the first commit")
		more := ns[0].append(plain("lost"))
		lost := ns[0].propose(Propose{Kind: ProposePosition, Group: "g", Start: 4})
		again := ns[0].propose(Propose{Kind: ProposePosition, Group: "g", Start: 4})
		beyond := ns[0].propose(Propose{Kind: ProposePosition, Group: "g", Start: 5})
		other := ns[0].propose(Propose{Kind: ProposePosition, Group: "h", Start: 2})
		ns[0].save()
		for _, id := range []uint64{more, lost, again, beyond, other} {
			ns[0].silent(id)
		}
		must(ns[0].at("g") == 1 && ns[0].at("h") == -1, "shown before it is committed: %v", ns[0].r.d.Positions(""))
		w.net = nil
		ns[0].crash(0)
		w.grant(1, 1, 2)
		w.run(1, 2)
		w.tick()
		w.run()
		for _, n := range ns {
			must(n.at("g") == 1 && n.at("h") == -1, "node %d has %v", n.id, n.r.d.Positions(""))
		}
		must(errors.As(ns[1].place(Propose{Group: "g", Start: 4}).Err, new(*meta.OffsetOutOfRange)), "a position ahead of the records")
		must(ns[1].place(Propose{Group: "g", Start: 3}).Err == nil && ns[2].at("g") == 3, "%v", ns[2].r.d.Positions(""))
		w.same()
	})
}

// What a manifest says of groups is as of its end, as are its records.
// Rows: T12, B176
func TestT12_PositionsOfTheSealsEnd(t *testing.T) {
	twin(t, Twins{StateOfNow: true}, func(t *testing.T, twins Twins) {
		w, n := lone(t, twins)
		n.append(plain("a", "b"))
		must(n.place(Propose{Group: "g", Start: 2}).Err == nil, "commit")
		n.append(plain("c"))
		n.propose(Propose{Kind: ProposePosition, Group: "g", Start: 3})
		s, ok := n.r.Seal()
		must(ok, "nothing to seal")
		w.run()
		r := restored(t, s, meta.LSN(20))
		must(r.at("g") == 2 && s.NextOffset == 2, "restored to offset %d, the group is at %d", s.NextOffset, r.at("g"))
		r.append(plain("another"))
		must(r.place(Propose{Group: "g", Start: 3}).Err == nil && r.at("g") == 3, "it goes on")
	})
}

// A quiet group's position outlives every producer.
// Rows: B142
func TestPositionsDoNotExpire(t *testing.T) {
	w, n := lone(t, Twins{})
	n.append(idem(5, 0, 0, "a"))
	n.place(Propose{Group: "g", Start: 1})
	for range 200 {
		w.now += maxStep
		n.append(plain("b"))
		w.run()
	}
	if v := n.r.d.View(); v.Producers != 0 || n.at("g") != 1 {
		t.Errorf("%d producers are left, the group is at %d", v.Producers, n.at("g"))
	}
}

func TestGroupsAreBounded(t *testing.T) {
	w, n := lone(t, Twins{})
	for i := range maxGroups {
		n.propose(Propose{Kind: ProposePosition, Group: fmt.Sprint("group-", i)})
	}
	pending := n.propose(Propose{Kind: ProposePosition, Group: "one-more"})
	w.run()
	for _, a := range []Answer{n.answer(pending), n.place(Propose{Group: "one-more"})} {
		if !errors.Is(a.Err, meta.ErrExhausted) {
			t.Errorf("%+v", a)
		}
	}
	n.append(plain("a"))
	if a := n.place(Propose{Group: "group-7", Start: 1}); a.Err != nil || n.at("group-7") != 1 {
		t.Errorf("one that is known: %+v", a)
	}
	if a := n.place(Propose{Group: "group-8", Forget: true}); a.Err != nil {
		t.Errorf("%+v", a)
	}
	if a := n.place(Propose{Group: "one-more"}); a.Err != nil {
		t.Errorf("in the place of another: %+v", a)
	}
	w.same()

	small := newWorld(t, 1, Twins{})
	small.nodes[0].cfg.Limits.Groups = 1000
	small.nodes[0].r = New(small.nodes[0].cfg, NewDurable())
	small.grant(0)
	small.run()
	taken := 0
	for i := range 100 {
		if small.nodes[0].place(Propose{Group: fmt.Sprintf("%0190d", i)}).Err == nil {
			taken++
		}
	}
	if taken == 0 || taken > 5 {
		t.Errorf("%d long names fit a budget of 1000 bytes", taken)
	}
	if b := small.nodes[0].r.d.state.table.bytes; b != taken*(positionSize+190) {
		t.Errorf("%d positions count %d bytes", taken, b)
	}
	if entry.MaxPayload < 2*maxGroups*(positionSize+meta.MaxNameLen) {
		t.Error("a shard's groups leave no room in a mark")
	}
}
