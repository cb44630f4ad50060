package replica

import (
	"testing"

	"github.com/varve-io/varve/meta/entry"
)

func TestADuplicateNeedsAMajority(t *testing.T) {
	for name, proposal := range map[string]func() Propose{
		"producer":       func() Propose { return Propose{Kind: ProposeBatch, Bytes: idem(1, 0, 0, "a")} },
		"Kafka producer": func() Propose { return Propose{Kind: ProposeBatch, Bytes: idem(1, 0, 0, "a"), Relaxed: true} },
		"writer": func() Propose {
			return Propose{Kind: ProposeBatch, Bytes: plain("a"), Note: &entry.NotePayload{Writer: by("web", 0, 0)}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, ns := three(t, Twins{})
			leader := ns[0]
			first := leader.propose(proposal())
			w.run()
			leader.good(first)

			again := leader.propose(proposal())
			leader.silent(again)
			w.run(0, 1)
			if a := leader.good(again); !a.Duplicate {
				t.Errorf("the answer with one follower = %+v, want a duplicate", a)
			}
		})
	}
}

func TestADuplicateOfAnUncommittedBatchDoesNotDelayCheckTail(t *testing.T) {
	w, ns := three(t, Twins{})
	leader := ns[0]
	leader.append(idem(1, 0, 0, "a"))
	leader.sync(-1)
	w.net = nil // The batch reaches no follower.
	retry := leader.append(idem(1, 0, 0, "a"))
	tail := leader.propose(Propose{Kind: CheckTail})
	for _, m := range w.take(MsgConfirm, 1) {
		w.deliver(m)
	}
	for _, m := range w.take(MsgConfirmAnswer, 0) {
		w.deliver(m)
	}
	leader.good(tail)
	leader.silent(retry)
}
