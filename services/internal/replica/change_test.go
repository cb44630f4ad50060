package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
)

// transaction is on its way from a leader to the catalog.
type transaction struct {
	Transaction
	by *node
}

// land lets the oldest transaction reach the catalog, which compares the row's
// revision. Its leader is not told.
func (w *world) land() (transaction, Outcome) {
	must(len(w.open) > 0, "no transaction is on its way")
	t := w.open[0]
	w.open = w.open[1:]
	if t.Revision != w.rev {
		return t, Outcome{ID: t.ID, Result: Lost}
	}
	w.rev++
	w.members = t.Members
	row := *w.row
	row.Revision, row.Members = w.rev, t.Members
	w.row = &row
	return t, Outcome{ID: t.ID, Result: Landed, Revision: w.rev}
}

// change proposes a set of members to a leader.
func (n *node) change(members ...int) uint64 {
	var set []meta.Member
	for _, i := range members {
		set = append(set, n.w.nodes[i].cfg.Self)
	}
	return n.propose(Propose{Kind: ProposeMembers, Members: set})
}

// changed makes the change and waits for its answer.
func (n *node) changed(members ...int) {
	id := n.change(members...)
	n.w.run()
	t, o := n.w.land()
	must(o.Result == Landed && t.ID == id, "the change to %v: %+v", members, o)
	n.step(o)
	n.good(id)
	n.w.tell()
}

// tell gives everybody the row.
func (w *world) tell() {
	for _, n := range w.nodes {
		again := *w.row
		n.step(&again)
	}
	w.run()
}

// some are so many nodes of which the first ones are members; node 0 leads.
func some(t testing.TB, nodes, members int, twins Twins) (*world, []*node) {
	w := newWorld(t, nodes, twins)
	w.members = w.members[:members]
	w.grant(0)
	w.run()
	must(w.nodes[0].r.Status().Serving, "does not serve: %+v", w.nodes[0].r.Status())
	return w, w.nodes
}

// survives checks, after a leader was lost, that another is elected among some and
// that a record which was acknowledged is there.
func (w *world) survives(what string, acked bool, leader int, among ...int) {
	w.net = nil
	w.grant(leader, among...)
	for range 6 {
		w.run(among...)
		w.tick()
	}
	n := w.nodes[leader]
	must(n.r.Status().Serving, "node %d does not serve: %+v", leader, n.r.Status())
	must(!acked || slices.Contains(values(n.whole()), what), "%q was acknowledged and is gone", what)
}

func (n *node) answered(id uint64) bool {
	a, ok := n.answers[id]
	return ok && a.Err == nil
}

// One member comes, goes or is replaced at a time, and each set serves on its own
// afterwards: 1 to 2 to 3, another for one, 3 to 2 to 1.
// Rows: E23, E27
func TestE27_SetsGrowShrinkAndMove(t *testing.T) {
	w, ns := some(t, 4, 1, Twins{})
	n := 0
	put := func(among ...int) {
		t.Helper()
		for range 3 {
			n++
			id := ns[0].append(idem(1, 0, int32(n-1), fmt.Sprint(n)))
			w.run(among...)
			ns[0].good(id)
		}
	}
	put(0)
	ns[0].changed(0, 1)
	put()
	id := ns[0].append(plain("alone"))
	w.run(0)
	ns[0].silent(id) // two are a majority of two
	w.tick()
	w.run()
	ns[0].good(id)
	archive(w, ns[0]) // the next begins with a base
	put()
	ns[0].changed(0, 1, 2)
	put(0, 2)
	ns[0].changed(0, 2, 3)
	put(0, 3)
	w.tick()
	w.run()
	w.same(0, 2, 3)
	if ns[3].r.d.start == 1 {
		t.Fatal("the newcomer did not begin with a base")
	}
	ns[0].changed(0, 3)
	put()
	ns[0].changed(0)
	put(0)
	if last := ns[1].r.d.Last(); last >= ns[0].r.d.Last() {
		t.Fatalf("a copy that left still follows, to LSN %d", last)
	}
}

// While a change is open an entry needs majorities of both sets: whichever row the
// next leader is granted from, its majority has the entry.
// Rows: E23
func TestE23_OpenChangeNeedsBothMajorities(t *testing.T) {
	twin(t, Twins{OldMajority: true}, func(t *testing.T, twins Twins) {
		w, ns := some(t, 4, 3, twins)
		ns[0].change(0, 1, 3)
		w.run()
		x := ns[0].append(plain("x"))
		w.run(0, 2)
		w.land()
		ns[0].down = true // before it hears of it
		w.survives("x", ns[0].answered(x), 1, 1, 3)
	})
	twin(t, Twins{NewMajority: true}, func(t *testing.T, twins Twins) {
		w, ns := some(t, 4, 3, twins)
		ns[0].change(0, 1, 3)
		w.run()
		x := ns[0].append(plain("x"))
		w.run(0, 3)
		ns[0].down = true
		w.survives("x", ns[0].answered(x), 1, 1, 2) // the grant comes first
		_, o := w.land()
		must(o.Result == Lost, "the change came through after the grant")
	})
}

// The leader dies before or after its transaction: what was acknowledged is there
// under the next one, whichever members the row has.
// Rows: E23
func TestE23_LeaderDiesAroundTheTransaction(t *testing.T) {
	for _, landed := range []bool{false, true} {
		for _, to := range [][]int{{0, 1, 3}, {0, 1}, {0, 1, 2, 3}} {
			w, ns := some(t, 4, 3, Twins{})
			id := ns[0].change(to...)
			w.run()
			x := ns[0].append(plain("x"))
			w.run()
			ns[0].good(x)
			ns[0].silent(id)
			if landed {
				w.land()
			}
			ns[0].step(Resign{})
			if a := ns[0].answer(id); !errors.Is(a.Err, meta.ErrUnknown) || a.Applied != AppliedUnknown {
				t.Fatalf("%+v", a)
			}
			switch {
			case !landed:
				ns[0].down = true
				w.survives("x", true, 2, 1, 2)
			case len(to) == 2: // two are a majority of two
				w.survives("x", true, 1, 0, 1)
			default:
				ns[0].down = true
				w.survives("x", true, 3, 1, 2, 3)
			}
		}
	}
}

// A transaction whose outcome is unknown may land late: until it is settled the
// change is open. A newer row settles it as well.
// Rows: E26
func TestE26_UnknownStaysOpen(t *testing.T) {
	twin(t, Twins{AbortUnknown: true}, func(t *testing.T, twins Twins) {
		w, ns := some(t, 4, 3, twins)
		id := ns[0].change(0, 1, 3)
		w.run()
		ns[0].step(Outcome{ID: id})
		x := ns[0].append(plain("x"))
		w.run(0, 2)
		w.land()
		ns[0].down = true
		w.survives("x", ns[0].answered(x), 1, 1, 3)
	})
	for _, lands := range []bool{true, false} {
		w, ns := some(t, 4, 3, Twins{})
		id := ns[0].change(0, 1, 3)
		w.run()
		ns[0].step(Outcome{ID: id})
		x := ns[0].append(plain("x"))
		w.run(0, 2)
		ns[0].silent(x)
		ns[0].silent(id)
		if !lands {
			w.rev++ // settled: the revision was moved, with the row as it was
			moved := *w.row
			moved.Revision = w.rev
			w.row = &moved
		}
		_, o := w.land()
		w.tell()
		if a := ns[0].answer(id); (a.Err == nil) != lands || !lands && !errors.Is(a.Err, meta.ErrConflict) {
			t.Fatalf("lands %v: %+v", lands, a)
		}
		ns[0].step(o) // says nothing new
		w.tick()
		w.run()
		ns[0].good(x)
	}
}

// The next members hold all that may be committed before the transaction begins:
// also right after an election, when the leader knows of no mark yet.
// Rows: E27
func TestE27_LevelBeforeTheTransaction(t *testing.T) {
	script := func(t *testing.T, twins Twins, elect bool) {
		w, ns := some(t, 4, 3, twins)
		x := ns[0].append(plain("x"))
		w.run(0, 1)
		ns[0].good(x)
		w.net = nil
		leader, other := 0, 1
		if elect {
			leader, other = 1, 0
			ns[0].down = true
			ns[1].crash(0)
			w.grant(1)
			ns[1].sync(-1)
			for _, m := range w.take(MsgFence, 2) {
				w.deliver(m)
			}
			ns[2].sync(-1)
			for _, m := range w.take(MsgFenceAnswer, 1) {
				w.deliver(m)
			}
			ns[1].sync(-1)
			must(ns[1].r.Status().Role == Leading && ns[1].r.d.Commit() == 0, "node 1: %+v", ns[1].r.Status())
			w.net = nil
		}
		ns[leader].change(leader, 2, 3) // neither 2 nor 3 has x
		for i := 0; len(w.open) == 0; i++ {
			must(i < 100, "the change never begins: %+v", ns[leader].r.Status())
			if !w.turn(leader, 2, 3) {
				w.tick()
			}
		}
		w.land()
		ns[leader].down, ns[other].down = true, true
		w.survives("x", true, 2, 2, 3)
	}
	twin(t, Twins{NoCatchUp: true}, func(t *testing.T, twins Twins) { script(t, twins, false) })
	twin(t, Twins{LevelAtMark: true}, func(t *testing.T, twins Twins) { script(t, twins, true) })
}

// The newcomer is level first, unless the one whose place it takes is out of reach:
// then the set is one loss from a standstill already.
// Rows: E27
func TestE27_NewcomerIsLevelFirst(t *testing.T) {
	w, ns := some(t, 4, 3, Twins{})
	for i := range 5 {
		ns[0].append(plain(fmt.Sprint(i)))
	}
	w.run()
	w.tick()
	starve := func() { // it promises, and gets no entries
		for range 20 {
			w.tick()
			for _, n := range ns {
				n.sync(-1)
			}
			w.take(MsgAppend, 3)
			net := w.net
			w.net = nil
			for _, m := range net {
				w.deliver(m)
			}
		}
	}
	id := ns[0].change(0, 1, 3)
	starve()
	if len(w.open) != 0 {
		t.Fatal("a blank newcomer takes the place of a healthy copy")
	}
	ns[2].down = true
	starve()
	if len(w.open) != 1 {
		t.Fatalf("a blank newcomer may take the place of a lost copy: %+v", ns[0].r.Status())
	}
	_, o := w.land()
	ns[0].step(o)
	ns[0].good(id)
	x := ns[0].append(plain("x"))
	w.run(0, 3)
	w.tick()
	w.run(0, 3)
	ns[0].good(x)
	w.survives("x", true, 3, 1, 3)
}

// What can't be is refused, and changes nothing.
func TestChangeRefused(t *testing.T) {
	w, ns := some(t, 5, 3, Twins{})
	check := func(id uint64, want error) {
		t.Helper()
		if a := ns[0].answer(id); !errors.Is(a.Err, want) || a.Applied != AppliedNo {
			t.Fatalf("want %v: %+v", want, a)
		}
	}
	check(ns[0].change(1, 2), meta.ErrInvalid)          // without its leader
	check(ns[0].change(0, 3, 4), meta.ErrInvalid)       // two at once
	check(ns[0].change(0, 1, 2, 3, 4), meta.ErrInvalid) // as well
	check(ns[0].change(0, 1, 2, 2), meta.ErrInvalid)
	check(ns[0].propose(Propose{Kind: ProposeMembers}), meta.ErrInvalid)
	first := ns[0].change(0, 1, 3)
	second := ns[0].change(0, 1, 4) // the transaction of the first did not begin
	check(first, meta.ErrConflict)
	same := ns[0].change(0, 1, 2)
	check(second, meta.ErrConflict)
	w.run()
	if a := ns[0].good(same); !a.NoEffect || len(w.open) != 0 || len(ns[0].r.peers) != 3 {
		t.Fatalf("%+v", a)
	}
	open := ns[0].change(0, 1, 3)
	w.run()
	check(ns[0].change(0, 1), meta.ErrConflict)
	ns[0].step(Outcome{ID: open, Result: Lost, Err: meta.ErrFormatLevel})
	check(open, meta.ErrFormatLevel)
	w.open = nil
	ns[0].changed(0, 1)
}

// A member left, and its broker did not hear of it yet when the leader wants it back: the
// broker will forget the copy. The leader does not count on it before it begins anew.
// Rows: E33, N4
func TestE33_AMemberThatLeftBeginsAnew(t *testing.T) {
	twin(t, Twins{CountLeaving: true}, func(t *testing.T, twins Twins) {
		w, ns := some(t, 4, 3, twins)
		ns[0].change(0, 1, 3)
		w.run()
		_, o := w.land()
		ns[0].step(o)
		id := ns[0].append(plain("x"))
		w.run(0, 3)
		ns[0].good(id) // 0 and 3 have it, 1 does not

		ns[0].change(0, 1, 2)
		w.run(0, 2, 3)
		counted := len(w.open) > 0
		must(ns[0].r.Unfinished(), "nothing would tell the leader that the copy began anew")
		must(ns[2].r.MayLeave(w.epoch, w.rev), "the row that does not name node 2 does not let its copy be forgotten")
		ns[2].forget()
		if !counted {
			again := *w.row
			again.Instance = w.rev
			ns[2].step(&again)
			w.tick()
			w.run(0, 2, 3)
			must(!ns[2].r.MayLeave(w.epoch, w.rev+1), "a learner's copy may be forgotten")
		}
		_, o = w.land()
		ns[0].step(o)
		w.survives("x", true, 1, 1, 2)
	})
}

// forget begins with an empty copy, as a broker does that was told to drop the old one.
func (n *node) forget() {
	n.writes, n.synced, n.out, n.base, n.log, n.checked = nil, 0, nil, 0, nil, 0
	n.r = New(n.cfg, NewDurable())
}

// Random runs with members that come and go: transactions land, are lost, land late,
// or are never heard of again.
// Rows: E23, E26, E27
func TestRandomMembers(t *testing.T) {
	from, to := uint64(1), *seedsFlag
	if *seedFlag != 0 {
		from, to = *seedFlag, *seedFlag
	}
	var commits, changes, bases int
	for seed := from; seed <= to; seed++ {
		var c *chaos
		if why := caught(func() { c = movingRun(t, seed, Twins{}) }); why != "" {
			t.Fatalf("-seed %d: %s", seed, why)
		}
		commits += len(c.truth)
		changes += c.changes
		bases += c.bases
	}
	if n := int(to - from + 1); n > 100 && (commits < 20*n || changes < n || bases < n/4) {
		t.Fatalf("only %d entries were committed, %d members changed and %d bases installed in %d runs: the model is stuck", commits, changes, bases, n)
	}
	t.Logf("seeds %d to %d: %d entries committed, %d members changed, %d bases installed", from, to, commits, changes, bases)
}

func movingRun(t testing.TB, seed uint64, twins Twins) *chaos {
	c := &chaos{world: newWorld(t, 5, twins), rnd: rand.New(rand.NewPCG(seed, 77)), acked: map[string]meta.Offset{}, calm: true}
	c.members = c.members[:3]
	for i := range 2 {
		c.senders = append(c.senders, &sender{id: int64(i + 1)})
	}
	for range 2500 {
		if c.rnd.IntN(12) == 0 {
			c.move()
		} else {
			c.act()
		}
	}
	c.open = nil
	c.heal()
	return c
}

// move proposes a change, or lets something happen to one.
func (c *chaos) move() {
	n := c.nodes[c.rnd.IntN(len(c.nodes))]
	switch p := c.rnd.IntN(4); {
	case len(c.open) > 0 && p == 0:
		c.open[0].by.step(Outcome{ID: c.open[0].ID})
	case len(c.open) > 0:
		t, o := c.land()
		if o.Result == Landed {
			c.changes++
		}
		if p == 1 {
			t.by.step(o)
		}
	case n.r.role == Leading:
		set := slices.Clone(n.r.row.Members)
		other := c.nodes[c.rnd.IntN(len(c.nodes))].cfg.Self
		if i := slices.Index(set, other); i >= 0 && len(set) > 1 && other != n.cfg.Self {
			set = slices.Delete(set, i, i+1)
		} else if i < 0 {
			set = append(set, other)
		}
		if i := c.rnd.IntN(len(set)); len(set) > 3 && set[i] != n.cfg.Self && set[i] != other {
			set = slices.Delete(set, i, i+1)
		}
		n.propose(Propose{Kind: ProposeMembers, Members: set})
		c.some([]int{0, 1, 2, 3, 4}, 200)
	}
}

// The random changes are worth something only if they find a broken rule.
// Rows: E23, E26, E27
func TestRandomMembersCatchTwins(t *testing.T) {
	for name, off := range map[string]Twins{
		"OldMajority":  {OldMajority: true},
		"NewMajority":  {NewMajority: true},
		"AbortUnknown": {AbortUnknown: true},
		"NoCatchUp":    {NoCatchUp: true},
		"LevelAtMark":  {LevelAtMark: true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, seed := range seedsFor(name, 3000) {
				why := caught(func() { movingRun(t, seed, off) })
				if why == "" {
					continue
				}
				if real := caught(func() { movingRun(t, seed, Twins{}) }); real != "" {
					t.Fatalf("seed %d breaks the real thing: %s", seed, real)
				}
				t.Logf("caught by seed %d: %s", seed, why)
				return
			}
			t.Fatal("not caught in 3000 runs")
		})
	}
}
