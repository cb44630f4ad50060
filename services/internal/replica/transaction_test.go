package replica

import (
	"bytes"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// Rows: X5, X13
func TestARewindKeepsWhatTransactionsHaveCommitted(t *testing.T) {
	_, n := lone(t, Twins{})
	n.append(plain("a", "b", "c", "d"))
	clock := func(n uint64) entry.Stamp { return entry.Stamp{Lineage: 1, Generation: n} }
	commit := func(offset meta.Offset, begin *participant.Marker) {
		n.place(Propose{Group: "g", Start: offset, Detail: &CommitDetail{Stamp: clock(1)}, Begin: begin})
	}
	commit(1, nil)
	earlier := n.r.d.state.clone()
	commit(2, &participant.Marker{Number: clock(1), At: clock(1)})
	end := participant.Marker{Op: participant.Commit, Number: clock(1), At: clock(2)}
	n.submit(Propose{Kind: ProposeTransaction, Bytes: golden.File(t, 3, "transaction-end.hex", end.AppendTo(nil))})
	commit(3, nil)
	commit(4, &participant.Marker{Number: clock(3), At: clock(3)})

	state := golden.File(t, 3, "state-transactions.hex", n.r.d.state.Encode())
	s, err := DecodeState(state)
	if err != nil || !bytes.Equal(s.Encode(), state) || s.table.groupBytes != n.r.d.state.table.groupBytes {
		t.Fatalf("the state changes when it is decoded: %v", err)
	}
	want := func(offset meta.Offset, open int) {
		t.Helper()
		if got := s.Positions("g")[0].Offset; got != offset || len(s.Transactions().Open()) != open {
			t.Errorf("the position is %d with %d open transactions, want %d with %d", got, len(s.Transactions().Open()), offset, open)
		}
	}
	want(3, 1)
	s.RewindPlain(&earlier)
	want(2, 0)
	s.Rewind(&earlier)
	want(1, 0)
}
