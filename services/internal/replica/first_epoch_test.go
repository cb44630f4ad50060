package replica

import (
	"slices"
	"testing"
)

// deliverAll syncs and delivers everything, and returns the kinds of the messages that a node has received.
func (w *world) deliverAll(to int) (kinds []MessageKind) {
	for {
		for _, n := range w.nodes {
			n.sync(-1)
		}
		if len(w.net) == 0 {
			return kinds
		}
		m := w.net[0]
		w.net = w.net[1:]
		if w.index(m.To) == to {
			kinds = append(kinds, m.Kind)
		}
		w.deliver(m)
	}
}

func TestAFollowerOfTheFirstEpochWritesTwiceAndIsNotReconciled(t *testing.T) {
	w := newWorld(t, 3, Twins{})
	w.grant(0)
	received := w.deliverAll(1)
	if !w.nodes[0].r.Status().Serving {
		t.Fatalf("status of the leader = %+v, want it to serve", w.nodes[0].r.Status())
	}
	if slices.Contains(received, MsgReconcile) {
		t.Errorf("the follower received %v, want no reconciliation", received)
	}
	if got := len(w.nodes[1].writes); got != 2 {
		t.Errorf("writes of the follower = %d, want 2: its promise and the opening entry", got)
	}
}

// Rows: E15
func TestE15_TheMarkOfTheFirstOpeningEntryWaitsForATick(t *testing.T) {
	w := newWorld(t, 3, Twins{})
	w.nodes[0].r.cfg.Limits.HoldCommit = true
	w.grant(0)
	if received := w.deliverAll(1); slices.Contains(received, MsgCommitMark) {
		t.Errorf("the follower received %v before a tick, want no commit mark", received)
	}
	w.tick()
	w.run()
	if got := w.nodes[1].r.d.Commit(); got != 1 {
		t.Errorf("commit mark of the follower after a tick = %d, want 1", got)
	}
}

// Rows: E20
func TestE20_APromiseMadeForTheRowIsDurableBeforeTheFenceIsAnswered(t *testing.T) {
	w := newWorld(t, 3, Twins{})
	w.grant(0)
	w.nodes[0].sync(-1)
	for _, m := range w.take(MsgFence, 1) {
		w.deliver(m)
	}
	if got := len(w.take(MsgFenceAnswer, 0)); got != 0 {
		t.Fatalf("fence answers before the follower's sync = %d, want 0", got)
	}
	w.nodes[1].sync(-1)
	if got := len(w.take(MsgFenceAnswer, 0)); got != 1 {
		t.Errorf("fence answers after the follower's sync = %d, want 1", got)
	}
}

// Rows: E28
func TestE28_AnEmptyUntrustedFollowerOfTheFirstEpochIsReconciled(t *testing.T) {
	w := newWorld(t, 3, Twins{})
	w.nodes[1].r.d.Estrange()
	w.grant(0)
	received := w.deliverAll(1)
	if len(received) < 2 || received[1] != MsgReconcile {
		t.Errorf("the untrusted follower received %v, want a reconciliation right after the fence", received)
	}
}
