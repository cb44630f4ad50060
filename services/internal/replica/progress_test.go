package replica

import (
	"testing"

	"github.com/varve-io/varve/meta"
)

// settleAmong lets time pass for some nodes while the others hear nothing.
func settleAmong(w *world, among ...int) {
	for range 4 * patience {
		w.run(among...)
		w.tick()
	}
	w.run(among...)
}

func wantServing(t *testing.T, n *node) {
	t.Helper()
	if st := n.r.Status(); !st.Serving {
		t.Fatalf("node %d is %s and waits for %q, want it to serve", n.id, st.Role, st.Waiting)
	}
}

func TestCommitDropped(t *testing.T) {
	w, ns := three(t, Twins{})
	var starts, commits [2]uint64
	for i := range starts {
		ns[0].append(plain("archived"))
		w.run()
		archive(w, ns[0])
		starts[i], commits[i] = uint64(ns[0].r.d.first()), uint64(ns[0].r.d.Commit())
	}
	ns[0].append(plain("uncommitted"))
	ns[0].sync(-1)
	for _, c := range []struct{ start, commit uint64 }{
		{1, 0},
		{starts[0], commits[0]},
		{starts[1], commits[1]},
		{starts[1] + 1, 0}, // no confirmation explains it
	} {
		d := ns[0].replay()
		d.CommitDropped(meta.LSN(c.start))
		if got := uint64(d.Commit()); got != c.commit {
			t.Errorf("log start %d: commit mark = %d, want %d", c.start, got, c.commit)
		}
	}
}

// A candidate that copies from a member that then dies for good goes on with the others, from
// the log that it has by then.
func TestCandidateOutlivesTheBestReplica(t *testing.T) {
	for _, ownTail := range []bool{false, true} {
		w, ns := three(t, Twins{})
		if ownTail { // node 0 has entries of epoch 1 that it will truncate
			ns[0].append(plain("lost 1"))
			ns[0].append(plain("lost 2"))
			w.run(0)
		}
		w.grant(1, 1, 2)
		for ns[1].r.Status().Role != Leading { // its opening entry reaches no follower
			w.take(MsgAppend, 2)
			w.turn(1, 2)
		}
		w.net = nil

		w.grant(0)
		for ns[0].r.Status().Role != Copying {
			w.turn(0, 1)
		}
		ns[1].down = true
		settleAmong(w, 0, 2)
		wantServing(t, ns[0])
		w.same(0, 2)
	}
}

// A replica whose log begins at a leader's base can pass that base on, although it has lost
// the commit mark in a restart and cannot commit without the follower that needs it.
func TestBaseIsPassedOnAfterARestart(t *testing.T) {
	w, ns := three(t, Twins{})
	ns[0].append(plain("archived"))
	w.run()
	archive(w, ns[0])
	// Node 1 is rebuilt from the leader's base.
	ns[1].rotten = true
	ns[1].crash(0)
	ns[0].step(Connected{Peer: ns[1].cfg.Self, Boot: ns[1].cfg.Boot})
	settleAmong(w)
	if st := ns[1].r.Status(); st.Stranger || st.Start == 1 {
		t.Fatalf("node 1 = %+v, want a trusted replica that begins at a base", st)
	}
	// An empty replica has become a member in the place of an unreachable one, as it may.
	ns[2].writes, ns[2].synced = nil, 0
	ns[2].crash(0)
	ns[0].down = true
	ns[1].crash(0)
	if d := ns[1].r.d; d.state.confirmed >= d.start {
		t.Fatalf("node 1 knows that mark %d is confirmed, want that lost in the restart", d.state.confirmed)
	}
	w.grant(1)
	settleAmong(w, 1, 2)
	wantServing(t, ns[1])
	w.same(1, 2)
}

// A candidate with a corrupt log cannot open an epoch, not even after empty logs. It names
// a member that can.
func TestCorruptCandidateNamesAnotherMember(t *testing.T) {
	w := newWorld(t, 3, Twins{})
	w.grant(0)
	w.run(0)
	candidate := w.nodes[0]
	candidate.rotten = true
	candidate.crash(0)
	w.grant(0)
	settleAmong(w)
	if st := candidate.r.Status(); st.Best == (meta.Member{}) {
		t.Errorf("the candidate is %s and waits for %q, want it to name another member", st.Role, st.Waiting)
	}
}
