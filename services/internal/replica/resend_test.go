package replica

import "testing"

// busy appends a record before each tick, so that no follower is ever silent for long.
func (w *world) busy(leader *node, ticks int, among ...int) {
	for range ticks {
		id := leader.append(plain("a"))
		w.run(among...)
		leader.good(id)
		w.now += 1000
		leader.step(Tick{Now: w.now})
		w.run(among...)
	}
}

func TestALostConfirmationIsResentWhileAppendsContinue(t *testing.T) {
	for _, lost := range []MessageKind{MsgConfirm, MsgConfirmAnswer} {
		for name, among := range map[string][]int{"all followers": {0, 1, 2}, "one follower": {0, 1}} {
			t.Run(lost.String()+"/"+name, func(t *testing.T) {
				w, ns := three(t, Twins{})
				leader := ns[0]
				first := leader.propose(Propose{Kind: CheckTail})
				if lost == MsgConfirmAnswer {
					w.turn(among...)
				}
				if len(w.take(lost, 0))+len(w.take(lost, 1))+len(w.take(lost, 2)) == 0 {
					t.Fatalf("no %s was sent", lost)
				}
				second := leader.propose(Propose{Kind: CheckTail})

				w.busy(leader, leader.r.cfg.Limits.Resend-1, among...)
				leader.silent(first)
				w.busy(leader, 1, among...)
				leader.good(first)
				leader.good(second)
			})
		}
	}
}

// A joining replica reports that it is a learner only in the answer to a fence.
func TestAJoiningReplicaIsAskedAgainWhileAppendsContinue(t *testing.T) {
	w, ns := some(t, 4, 3, Twins{})
	w.grant(0, 0, 1, 2)
	w.run()
	leader, resend := ns[0], ns[0].r.cfg.Limits.Resend
	leader.change(0, 1, 3)
	w.busy(leader, 2*resend)
	if len(w.open) != 0 {
		t.Fatal("the change began before the joining replica had the epoch's row")
	}
	// The repeated fences must not delay the resend of a lost append.
	w.busy(leader, 1)
	w.busy(leader, 1, 0, 1, 2)
	w.busy(leader, resend-1)
	if got, want := len(ns[3].log), len(leader.log); got != want {
		t.Fatalf("the joining replica has %d entries, want %d", got, want)
	}
	w.tell()
	w.busy(leader, resend)
	if len(w.open) != 1 {
		t.Fatalf("the change waits for %q", leader.r.delays(leader.r.change))
	}
}
