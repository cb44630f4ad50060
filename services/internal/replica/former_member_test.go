package replica

import "testing"

// A former member may have missed a hibernation at the end of its log. It must get the row, and
// with it the base, before it promises an epoch, also if the leader's fence names no base.
// Rows: T14
func TestAClosedLogNeedsTheRowBeforeAPromise(t *testing.T) {
	w, ns := three(t, Twins{})
	closing := ns[0].propose(Propose{Kind: ProposeClose})
	w.run()
	ns[0].good(closing)
	closed := w.epoch

	w.grant(0, 0) // only the leader is given the row
	w.run()
	if got := ns[1].r.Status().Promise; got != closed {
		t.Fatalf("promise without the row = epoch %d, want %d", got, closed)
	}

	ns[1].step(w.row)
	for range 2 * patience {
		w.tick()
		w.run()
	}
	if got := ns[1].r.Status().Promise; got != w.epoch || !ns[0].r.Status().Serving {
		t.Errorf("with the row: promise = epoch %d, leader serves = %v; want epoch %d and true", got, ns[0].r.Status().Serving, w.epoch)
	}
}

// A former member whose broker may still delete the replica does not come back, even in
// place of an unreachable member: its acknowledgements would count after the deletion.
// Rows: E33
func TestALeavingReplicaDoesNotReplaceAnUnreachableMember(t *testing.T) {
	w, ns := some(t, 4, 3, Twins{})
	ns[0].change(0, 1, 3)
	w.run()
	_, o := w.land()
	ns[0].step(o) // node 2 does not hear that it has left

	ns[0].change(0, 1, 2)
	for range 20 * patience {
		ns[0].append(plain("x"))
		w.tick()
		w.run(0, 1, 2)
	}
	if gone := ns[0].r.gone(ns[3].cfg.Self); !gone || len(w.open) > 0 {
		t.Errorf("node 3 is unreachable = %v, open changes = %d; want true and none", gone, len(w.open))
	}
}
