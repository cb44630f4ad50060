package replica

import (
	"fmt"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
)

// power takes the power from a node that acknowledges before it syncs: the disk keeps
// so many writes, and the directory comes back under another storage id.
func (n *node) power(writes int) {
	n.synced, n.estranged = writes, true
	n.crash(0)
}

// wipe takes a node's directory away: it comes back with an empty one.
func (n *node) wipe() {
	n.writes, n.synced = nil, 0
	n.cfg.Self.Storage[15]++
	n.crash(0)
}

// settle lets time pass among some nodes.
func (w *world) settle(among ...int) {
	for range 6 {
		w.run(among...)
		w.tick()
	}
	w.run(among...)
}

// back ends a node's absence: it gets the row as it is now.
func (n *node) back() {
	n.down = false
	again := *n.w.row
	n.step(&again)
}

// Acknowledged survives: 0 and 1 hold the record; 1 loses it with its power, and 0
// dies. Nobody serves without it; when 0 is back it is read.
// It is the core's part of D5.
// Rows: D8
func TestAcknowledgedSurvivesAPowerLoss(t *testing.T) {
	twin(t, Twins{AnyStorage: true, CountStrangers: true}, func(t *testing.T, twins Twins) {
		lostByOne(t, twins, func(n *node, writes int) { n.power(writes) })
	})
}

// A promise counts only from the storage that the row names: the broker's directory
// may have been replaced since the grant.
// Scenarios: B27
// Rows: D11
func TestD11_WipedCopyDoesNotCount(t *testing.T) {
	twin(t, Twins{AnyStorage: true}, func(t *testing.T, twins Twins) {
		lostByOne(t, twins, func(n *node, _ int) { n.wipe() })
	})
}

func lostByOne(t *testing.T, twins Twins, loses func(n *node, writes int)) {
	w, ns := three(t, twins)
	before := len(ns[1].writes)
	x := ns[0].append(plain("x"))
	w.run(0, 1)
	ns[0].good(x)
	loses(ns[1], before)
	ns[0].down = true
	w.net = nil
	w.grant(2, 1, 2)
	w.settle(1, 2)
	s := ns[2].r.Status()
	must(!s.Serving && len(s.Waiting) == 2, "without the record: %+v", s)
	ns[0].back()
	w.settle()
	must(ns[2].r.Status().Serving && slices.Contains(values(ns[2].log), "x"), "%+v", ns[2].r.Status())
}

// A copy whose broker was found to hold another counts no more, on an idle shard too,
// not even for what it acknowledged before.
// It is the core's part of D4.
func TestChangedIDForgetsEverything(t *testing.T) {
	twin(t, Twins{TrustCursor: true}, func(t *testing.T, twins Twins) {
		w, ns := three(t, twins)
		x := ns[0].append(plain("x"))
		ns[0].sync(-1)
		for _, m := range w.take(MsgAppend, 1) {
			w.deliver(m)
		}
		ns[1].sync(-1)
		late := w.take(MsgAppendAnswer, 0)
		must(len(late) == 1, "no acknowledgement")
		w.net = nil
		wiped := meta.Member{Broker: ns[1].cfg.Self.Broker, Storage: meta.StorageID{77}}
		ns[0].step(Connected{Peer: wiped, Boot: 900})
		w.deliver(late[0])
		ns[0].silent(x) // node 0 alone has it
		s := ns[0].r.Status()
		must(slices.Contains(s.Waiting, fmt.Sprintf("%s: its broker holds storage %s now, so the replica is untrusted", ns[1].cfg.Self, wiped.Storage)), "%+v", s.Waiting)
	})
}

// While one copy is being counted anew, what its former boot still says brings no old
// position back; another copy that fails fast changes nothing in that.
// Rows: D9, D10
func TestD9_RecountBringsNothingBack(t *testing.T) {
	twin(t, Twins{LateAnswers: true}, func(t *testing.T, twins Twins) {
		_, ns := three(t, twins)
		x := ns[0].append(plain("x"))
		ns[0].sync(-1)
		old := Message{
			From: ns[1].cfg.Self, To: ns[0].cfg.Self, Boot: ns[1].cfg.Boot, Instance: 1, Shard: shardID, Lineage: lineage, Epoch: 1,
			Vector: vec(1, 1), First: 1, Last: 2, Stamp: 999,
		}
		ns[0].step(Connected{Peer: ns[1].cfg.Self, Boot: 901}) // it began anew, and is asked
		for i := range 3 {
			ns[0].step(Connected{Peer: ns[2].cfg.Self, Boot: meta.BootNonce(902 + i)}) // up and down
			old.Kind = MsgFenceAnswer
			m := old
			ns[0].step(&m)
			old.Kind = MsgAppendAnswer
			m = old
			m.Vector, m.Adopted = nil, true
			ns[0].step(&m)
			ns[0].silent(x)
		}
	})
}

// A former leader under a new storage id leads again only after a leader measured it
// and took it in: whether the others are behind it, level with it or ahead of it, and
// whichever answer comes first.
// Rows: D12
func TestD12_FormerLeaderIsMeasuredAndAdmitted(t *testing.T) {
	for _, others := range []string{"behind", "level", "ahead"} {
		for _, reversed := range []bool{false, true} {
			w, ns := three(t, Twins{})
			ns[0].append(plain("a"))
			w.run()
			if others == "behind" {
				ns[0].append(plain("nobody else has it"))
				ns[0].sync(-1)
			}
			w.net = nil
			ns[0].power(ns[0].synced)
			if others == "ahead" {
				w.grant(1, 1, 2)
				w.run(1, 2)
				ns[1].append(plain("b"))
				w.run(1, 2)
			}
			returned := ns[0].cfg.Self
			w.grant(0) // an old read of who may lead: the row does not name this copy
			ns[0].step(&Assignment{Revision: w.rev, Shard: shardID, Lineage: lineage, Epoch: w.epoch, Leader: w.members[0], Boot: ns[0].cfg.Boot, Members: w.members})
			w.run()
			if s := ns[0].r.Status(); s.Serving {
				t.Fatalf("others %s: leads without a seat: %+v", others, s)
			}
			w.grant(1)
			for range 6 {
				ns[0].sync(-1)
				ns[1].sync(-1)
				ns[2].sync(-1)
				net := w.net
				w.net = nil
				if reversed {
					slices.Reverse(net)
				}
				for _, m := range net {
					w.deliver(m)
				}
			}
			w.settle()
			if s := ns[1].r.Status(); !s.Serving || slices.ContainsFunc(ns[1].r.peers, func(p peer) bool { return p.member == returned }) {
				t.Fatalf("others %s: %+v", others, s)
			}
			ns[1].changed(0, 1, 2) // the broker's storage as it is now
			w.settle()
			if ns[0].r.d.Stranger() {
				t.Fatalf("others %s: admitted, and still a stranger", others)
			}
			w.grant(0)
			w.settle()
			if !ns[0].r.Status().Serving {
				t.Fatalf("others %s: %+v", others, ns[0].r.Status())
			}
			w.same()
		}
	}
}

// When every copy is a stranger nothing is promoted: each is named.
// It is the core's part of D13.
func TestNothingShortIsPromoted(t *testing.T) {
	w, ns := three(t, Twins{})
	ns[0].append(plain("a"))
	w.run()
	for _, n := range ns {
		n.rotten = true
		n.crash(0)
	}
	w.grant(1)
	w.settle()
	if s := ns[1].r.Status(); s.Serving || len(s.Waiting) != 3 || len(w.truth) != 2 {
		t.Fatalf("%+v", s)
	}
}

// A copy that begins afresh stays a stranger until it holds all again.
// Rows: E28
func TestE28_BeginningAfreshDoesNotAbsolve(t *testing.T) {
	twin(t, Twins{ForgetStranger: true}, func(t *testing.T, twins Twins) {
		w, ns := three(t, twins)
		x := ns[0].append(plain("x"))
		w.run(0, 1)
		ns[0].good(x)
		ns[1].rotten = true
		ns[1].crash(0)
		w.net = nil
		ns[0].step(Connected{Peer: ns[1].cfg.Self, Boot: ns[1].cfg.Boot})
		for range 20 { // measured, and nothing copied yet
			ns[0].sync(-1)
			ns[1].sync(-1)
			w.take(MsgAppend, 1)
			net := w.net
			w.net = nil
			for _, m := range net {
				w.deliver(m)
			}
		}
		must(!ns[1].r.d.broken && ns[1].r.d.Last() == 0, "node 1: %+v", ns[1].r.Status())
		ns[0].down = true
		w.grant(2, 1, 2)
		w.settle(1, 2)
		must(!ns[2].r.Status().Serving, "serves without the record")
	})
}

// A stranger counts again by itself, on a quiet shard too, where the leader waits for
// its very word; and so does one that leads.
// Rows: E28
func TestStrangerCountsAgain(t *testing.T) {
	w, ns := three(t, Twins{})
	ns[2].down = true
	ns[1].rotten = true
	ns[1].crash(0)
	w.net = nil
	ns[0].crash(0) // it knows of no mark
	w.grant(0, 0, 1)
	w.settle(0, 1)
	if ns[0].r.Status().Serving {
		t.Fatal("serves by the word of a stranger")
	}
	ns[2].back()
	w.settle()
	ns[2].down = true
	x := ns[0].append(plain("x"))
	w.settle(0, 1)
	ns[0].good(x)

	ns[2].back()
	w.settle()
	d := ns[0].r.d
	d.Estrange() // the same id, but it may lack something
	l := d.local()
	ns[0].r.writeLocal(l)
	ns[0].writes = append(ns[0].writes, Write{Seq: ns[0].r.seq, Records: []Record{{Kind: KindState, Data: l.encode()}}})
	ns[0].synced++
	ns[0].crash(0)
	w.grant(0)
	w.settle()
	ns[1].down = true
	y := ns[0].append(plain("y"))
	w.settle(0, 2)
	ns[0].good(y)
	if s := ns[0].r.Status(); s.Stranger {
		t.Fatalf("%+v", s)
	}
}

// Five copies: two pause, one of the others loses its power and its tail, then the two
// wake and the rest pauses. Whoever serves has all that was acknowledged.
// Scenarios: B17
func TestPausesAndAPowerLoss(t *testing.T) {
	w := newWorld(t, 5, Twins{})
	w.grant(0)
	w.run()
	ns := w.nodes
	before := len(ns[2].writes)
	x := ns[0].append(plain("x"))
	w.run(0, 1, 2)
	ns[0].good(x)
	ns[2].power(before)
	w.net = nil
	w.grant(3, 2, 3, 4)
	w.settle(2, 3, 4)
	if s := ns[3].r.Status(); s.Serving {
		t.Fatalf("serves without the record: %+v", s)
	}
	for _, n := range ns {
		n.back()
	}
	w.settle()
	y := ns[3].append(plain("y"))
	w.run()
	ns[3].good(y)
	if got := values(ns[3].log); !slices.Equal(got, []string{"x", "y"}) {
		t.Fatalf("%q", got)
	}
	w.settle()
	w.same(0, 1, 3, 4)
}

// Two stop cleanly, the last one loses its power with what only it and one of them
// had synced. Alone it waits; with the others nothing is missing.
// Scenarios: B31
func TestUncleanCopyDoesNotLead(t *testing.T) {
	w, ns := three(t, Twins{})
	before := len(ns[2].writes)
	x := ns[0].append(plain("x"))
	w.run()
	ns[0].good(x)
	ns[0].down, ns[1].down = true, true
	ns[2].power(before)
	w.net = nil
	w.grant(2, 2)
	w.settle(2)
	if s := ns[2].r.Status(); s.Serving || len(s.Waiting) == 0 && !s.NeedsEpoch && s.Role != Following {
		t.Fatalf("%+v", s)
	}
	ns[0].back()
	ns[1].back()
	w.grant(1)
	w.settle()
	if got := values(ns[1].log); !ns[1].r.Status().Serving || !slices.Equal(got, []string{"x"}) {
		t.Fatalf("%q, %+v", got, ns[1].r.Status())
	}
}

// A killed process is no power loss: two of three die at once, and go on by themselves
// with all that they acknowledged.
// It is the core's part of D6.
func TestKilledProcessesGoOn(t *testing.T) {
	w, ns := three(t, Twins{})
	x := ns[0].append(plain("x"))
	w.run(0, 1)
	ns[0].good(x)
	ns[0].crash(0)
	ns[1].crash(0)
	w.net = nil
	w.survives("x", true, 1, 0, 1, 2)
}

// A leader that lost what it had acknowledged comes back inside its lease: it is
// refused before any write, however often it restarts, and nobody takes another record
// at that place.
// It is the core's part of D7.
func TestLeaderGivesUpFirst(t *testing.T) {
	off := Twins{ResumeEpoch: true, AnyStorage: true, CountStrangers: true} // a grant belongs to a name
	twin(t, off, func(t *testing.T, twins Twins) {
		w, ns := three(t, twins)
		before := len(ns[0].writes)
		x := ns[0].append(plain("x"))
		w.run(0, 1)
		ns[0].good(x)
		w.net = nil
		ns[0].power(before)
		for range 3 {
			writes := len(ns[0].writes)
			w.run(0, 2)
			y := ns[0].append(plain("y"))
			w.run(0, 2)
			a := ns[0].answer(y)
			must(a.Err != nil && a.Applied == AppliedNo && len(ns[0].writes) == writes, "%+v", a)
			must(ns[2].r.d.Last() == 1, "node 2 took LSN %d", ns[2].r.d.Last())
			ns[0].crash(0)
		}
	})
}

// A message of a kind that a build does not know is passed over: for its sender such a
// copy gave no answer, which counts as nothing.
// It is the core's part of E12.
func TestUnknownMessageIsPassedOver(t *testing.T) {
	w, ns := three(t, Twins{})
	w.net = nil
	writes := len(ns[1].writes)
	m := w.to(ns[1], 200, 1, Message{Last: 9, Commit: 9})
	ns[1].step(&m)
	if len(w.net) != 0 || len(ns[1].writes) != writes || len(ns[1].alarms) != 0 {
		t.Fatalf("%+v", w.net)
	}
}

// The shard is re-formed from one copy while the others go on without the catalog.
// Nothing of theirs is believed in the next lineage; one that comes back is set aside
// with its data, and joins as a newcomer once it may begin from nothing.
// It is the core's part of E35.
func TestOldQuorumIsSetAside(t *testing.T) {
	w, ns := three(t, Twins{})
	x := ns[0].append(plain("x"))
	w.run()
	ns[0].good(x)
	w.grant(1, 1, 2)
	w.run(1, 2)
	old := ns[1].append(plain("of the old lineage"))
	w.run(1, 2)
	ns[1].good(old)

	w.truth = map[meta.LSN]string{}
	w.epoch, w.rev = w.epoch+1, w.rev+1
	all := w.members
	w.members = []meta.Member{all[0]}
	w.row = &Assignment{
		Revision: w.rev, Shard: shardID, Lineage: lineage + 1, Epoch: w.epoch, Leader: all[0], Boot: ns[0].cfg.Boot, Members: w.members,
		Reform: &Reform{From: lineage, Epoch: 1, LSN: 2}, Instance: 1, Now: w.now,
	}
	again := *w.row
	ns[0].step(&again)
	w.settle()
	y := ns[0].append(plain("y"))
	w.settle()
	ns[0].good(y)

	back := *w.row
	back.Reform = nil
	ns[2].step(&back)
	w.settle()
	if s := ns[2].r.Status(); s.Role != Following || len(s.Waiting) == 0 || s.Last != 4 || s.Lineage != lineage {
		t.Fatalf("%+v", s)
	}
	fresh := *w.row
	fresh.Reform, fresh.Base, fresh.Instance = nil, &Base{}, 7
	ns[2].step(&fresh)
	w.row.Reform = nil
	ns[0].change(0, 2)
	w.settle()
	_, o := w.land()
	ns[0].step(o)
	w.settle()
	w.same(0, 2)
	if got := values(ns[2].log); !slices.Equal(got, []string{"x", "y"}) {
		t.Fatalf("%q", got)
	}
}
