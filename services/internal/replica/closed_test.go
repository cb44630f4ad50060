package replica

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
)

// Once a leader has closed its epoch, the shard can wake on other brokers without fencing
// any of its members. The leader must not describe the end of the log any more.
func TestClosedLeaderDoesNotReportTheTail(t *testing.T) {
	for _, members := range []int{1, 3} {
		why := caught(func() {
			w := newWorld(t, members, Twins{})
			w.grant(0)
			w.run()
			leader := w.nodes[0]
			first := leader.append(idem(1, 0, 0, "a"))
			early := leader.propose(Propose{Kind: CheckTail})
			closing := leader.propose(Propose{Kind: ProposeClose})
			w.run()
			leader.good(closing)
			leader.good(early)

			wrong := meta.Offset(7)
			refused := map[string]uint64{
				"CheckTail":          leader.propose(Propose{Kind: CheckTail}),
				"sequence gap":       leader.append(idem(1, 0, 5, "f")),
				"unknown producer":   leader.append(idem(2, 0, 3, "x")),
				"conditional append": leader.propose(Propose{Kind: ProposeBatch, Bytes: plain("y"), ExpectedOffset: &wrong}),
			}
			retry := leader.append(idem(1, 0, 0, "a"))
			w.run()
			for name, id := range refused {
				if a := leader.answer(id); !errors.Is(a.Err, errClosed) {
					t.Errorf("%d members: %s after the close = %+v, want %q", members, name, a, errClosed)
				}
			}
			if got, want := leader.good(retry), leader.good(first); !got.Duplicate || got.First != want.First {
				t.Errorf("%d members: retry after the close = %+v, want a duplicate of %+v", members, got, want)
			}
		})
		if why != "" {
			t.Errorf("%d members: %s", members, why)
		}
	}
}
