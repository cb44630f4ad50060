package replica

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func by(name string, epoch, seq uint64) entry.Writer {
	return entry.Writer{ID: entry.NewWriterID(name), Epoch: epoch, Seq: seq}
}

// noted proposes a note with a batch of the values, or alone if there are none.
func (n *node) noted(note entry.NotePayload, values ...string) uint64 {
	if len(values) == 0 {
		return n.propose(Propose{Kind: ProposeNote, Note: &note})
	}
	return n.propose(Propose{Kind: ProposeBatch, Bytes: plain(values...), Note: &note})
}

// noteOutcome describes the answer to a proposal with a note.
func noteOutcome(a Answer) string {
	if e, ok := errors.AsType[*meta.StreamClosed](a.Err); ok {
		return fmt.Sprint("closed at ", e.Tail)
	}
	if e, ok := errors.AsType[*meta.WriterRefused](a.Err); ok {
		return [...]string{
			meta.WriterStaleEpoch: fmt.Sprint("stale, epoch ", e.Epoch), meta.WriterGap: fmt.Sprint("gap, want ", e.Expected),
			meta.WriterEpochStart: "epoch start", meta.WriterStreamSeq: "stream seq",
		}[e.Reason]
	}
	if a.Err == nil && a.Duplicate && a.OffsetUnknown {
		return fmt.Sprint("duplicate, highest ", a.WriterSeq)
	}
	return outcomeOf(a)
}

// The answers are the same whether the earlier requests are pending, committed, or known only from
// a checkpoint of another leader.
func TestWritersStreamSequencesAndClosing(t *testing.T) {
	type note = entry.NotePayload
	rows := []struct {
		note  note
		alone bool
		want  string
	}{
		{note: note{Writer: by("a", 3, 1)}, want: "gap, want 0"},
		{note: note{Writer: by("a", 3, 0)}, want: "stored 0"},
		{note: note{Writer: by("a", 3, 1), StreamSeq: "10"}, want: "stored 1"},
		{note: note{Writer: by("a", 3, 1), StreamSeq: "10"}, want: "duplicate, highest 1"},
		{note: note{Writer: by("a", 3, 0)}, want: "duplicate, highest 1"},
		{note: note{Writer: by("a", 3, 3)}, want: "gap, want 2"},
		{note: note{Writer: by("a", 2, 0)}, want: "stale, epoch 3"},
		{note: note{Writer: by("a", 4, 1)}, want: "epoch start"},
		{note: note{Writer: by("a", 3, 2), StreamSeq: "10"}, want: "stream seq"},
		{note: note{Writer: by("a", 3, 2), StreamSeq: "2"}, want: "stored 2"},
		{note: note{Writer: by("b", 0, 0)}, want: "stored 3"},
		{note: note{StreamSeq: "11", Close: true}, want: "stream seq"},
		{note: note{Writer: by("a", 4, 0)}, want: "stored 4"},
		{note: note{Writer: by("a", 3, 3), Close: true}, alone: true, want: "stale, epoch 4"},
		{note: note{Writer: by("a", 4, 1), Close: true}, want: "stored 5"},
		{note: note{Writer: by("a", 4, 1), Close: true}, want: "duplicate, highest 1"},
		{note: note{Writer: by("a", 4, 0)}, want: "closed at 6"},
		{note: note{Writer: by("a", 4, 2), Close: true}, alone: true, want: "closed at 6"},
		{note: note{Close: true}, want: "closed at 6"},
		{note: note{Close: true}, alone: true, want: "duplicate, highest 0"},
	}
	for _, between := range []string{"nothing", "commit", "failover"} {
		w, nodes := three(t, Twins{})
		leader, asked := 0, make([]func() Answer, len(rows))
		for i, row := range rows {
			n, values := nodes[leader], []string{"x"}
			if row.alone {
				values = nil
			}
			id := n.noted(row.note, values...)
			asked[i] = func() Answer { return n.answer(id) }
			if between != "nothing" {
				w.run()
			}
			if between == "failover" {
				leader = (leader + 1) % 3
				nodes[leader].save()
				nodes[leader].crash(0)
				w.grant(leader)
				w.run()
			}
		}
		w.run()
		for i, row := range rows {
			if got := noteOutcome(asked[i]()); got != row.want {
				t.Errorf("with %s between the requests, request %d: got %q, want %q", between, i, got, row.want)
			}
		}
	}
}

func TestAClosedShardRefusesOnlyNewBatches(t *testing.T) {
	w, n := lone(t, Twins{})
	n.append(idem(1, 0, 0, "a", "b"))
	closing := n.noted(entry.NotePayload{Close: true})
	asked := map[uint64]string{
		n.append(plain("c")):              "closed at 2",
		n.append(idem(1, 0, 0, "a", "b")): "duplicate 0",
		n.append(idem(1, 0, 2, "c")):      "closed at 2",
		n.append(idem(1, 0, 3, "d")):      "closed at 2",
		n.relaxed(idem(2, 0, 5, "e"), 0):  "closed at 2",
	}
	trim, tail := n.propose(Propose{Kind: ProposeTrim, Start: 1}), n.propose(Propose{Kind: CheckTail})
	for id := range asked {
		n.silent(id) // The close is not committed yet.
	}
	w.run()
	for id, want := range asked {
		if got := noteOutcome(n.answer(id)); got != want {
			t.Errorf("proposal %d: got %q, want %q", id, got, want)
		}
	}
	for _, id := range []uint64{closing, trim, tail} {
		if a := n.good(id); !a.Closed || a.Tail != 2 {
			t.Errorf("proposal %d = %+v, want a shard that is closed at offset 2", id, a)
		}
	}
}

// The log ends between a note and its batch, as after a crash or in an archive mark.
func TestANoteWithoutItsBatchIsVoid(t *testing.T) {
	w, n := lone(t, Twins{})
	last := entry.NotePayload{Writer: by("a", 0, 0), StreamSeq: "5", Close: true}
	n.noted(last, "x")
	n.sync(1)
	n.crash(0)
	if n.r.d.tail.noted().waiting == nil {
		t.Fatal("the log does not end with the note")
	}
	w.grant(0)
	w.run()
	if n.r.d.state.hasNotes() {
		t.Errorf("notes after the crash = %+v, want none", n.r.d.state.noted())
	}
	again := n.noted(last, "x")
	w.run()
	if a := n.good(again); a.Duplicate || !a.Closed || a.Tail != 1 {
		t.Errorf("the retry = %+v, want it stored, and the shard closed", a)
	}
}

func TestAFullTableForgetsTheWriterThatWasSilentLongest(t *testing.T) {
	w, n := lone(t, Twins{})
	for i := range maxWriters + 1 {
		if i == maxWriters {
			n.noted(entry.NotePayload{Writer: by("0", 0, 1)}, "x")
		}
		n.noted(entry.NotePayload{Writer: by(fmt.Sprint(i), 0, 0)}, "x")
		n.sync(-1)
	}
	w.run()
	for name, want := range map[string]bool{"0": true, "1": false, "2": true, fmt.Sprint(maxWriters): true} {
		if _, known := n.r.d.lastRequest(entry.NewWriterID(name)); known != want {
			t.Errorf("writer %s is known: %v, want %v", name, known, want)
		}
	}
	for name, want := range map[string]Applied{"1": AppliedUnknown, "2": AppliedNo} {
		id := n.noted(entry.NotePayload{Writer: by(name, 0, 5)}, "x")
		w.run()
		if got := n.answer(id).Applied; got != want {
			t.Errorf("a gap of writer %s has the outcome %v, want %v", name, got, want)
		}
	}
}

// Writers retry through crashes, checkpoints and elections that cut the log anywhere, until one
// closes the shard. Each request is stored once and in order, and every fold of the log agrees.
func TestWritersUnderFaults(t *testing.T) {
	const writers, requests = 3, 8
	for seed := range uint64(20) {
		random := newRand(t, seed)
		w, nodes := three(t, Twins{})
		type attempt struct {
			n           *node
			id          uint64
			writer, seq int
		}
		var attempts []attempt
		var acknowledged [writers]int
		leader := 0
		for step := 0; acknowledged[0] < requests; step++ {
			if step == 5000 {
				t.Fatalf("seed %d: no progress: %v", seed, acknowledged)
			}
			switch n := nodes[leader]; random.IntN(12) {
			case 0: // Only a part of the leader's newest entries survives.
				n.crash(random.IntN(2))
				w.net, leader = nil, random.IntN(3)
				w.grant(leader)
				w.run(leader, (leader+1)%3)
				w.tick()
			case 1:
				nodes[random.IntN(3)].save()
			case 2, 3, 4:
				w.turn()
			case 5:
				w.tick()
				w.run()
			default:
				i := random.IntN(writers)
				seq := acknowledged[i] + random.IntN(2)
				note := entry.NotePayload{Writer: by(fmt.Sprint(i), 0, uint64(seq)), Close: i == 0 && seq == requests-1}
				attempts = append(attempts, attempt{n, n.noted(note, fmt.Sprintf("<%d.%d>", i, seq)), i, seq})
			}
			attempts = slices.DeleteFunc(attempts, func(at attempt) bool {
				a, answered := at.n.answers[at.id]
				if answered && a.Err == nil {
					acknowledged[at.writer] = max(acknowledged[at.writer], at.seq+1)
				}
				return answered
			})
		}
		for range 4 {
			w.tick()
			w.run()
		}
		w.same()

		fold, _ := NewRefold(nil, time.Hour)
		var stored [writers]int
		for _, e := range nodes[leader].whole() {
			if err := fold.Apply(&e); err != nil {
				t.Fatal(err)
			}
			encoded := fold.State().Encode()
			if fold, _ = NewRefold(encoded, 0); fold == nil { // As after a hibernation or a restore.
				t.Fatalf("seed %d: the state at LSN %d does not decode", seed, e.LSN)
			}
			if e.Kind == entry.Batch {
				i := 0
				for i < writers && !bytes.Contains(e.Payload, fmt.Appendf(nil, "<%d.%d>", i, stored[i])) {
					i++
				}
				if i == writers || stored[0] == requests {
					t.Fatalf("seed %d: batch %q does not follow the requests %v", seed, e.Payload, stored)
				}
				stored[i]++
			}
			if closed := EncodesClosed(encoded); closed != (stored[0] == requests) {
				t.Fatalf("seed %d: closed = %v at LSN %d, after %d of %d requests", seed, closed, e.LSN, stored[0], requests)
			}
		}
		for i := range stored {
			if stored[i] < acknowledged[i] {
				t.Errorf("seed %d: writer %d has %d stored requests, want at least %d", seed, i, stored[i], acknowledged[i])
			}
		}
		if !bytes.Equal(fold.State().Encode(), nodes[leader].r.d.state.Encode()) {
			t.Errorf("seed %d: the refolded state differs from the leader's", seed)
		}
	}
}

// withPendingClose returns a replica with writers and a position, whose last append closes the
// shard and is not committed.
func withPendingClose(t testing.TB) *node {
	w, n := lone(t, Twins{})
	n.noted(entry.NotePayload{Writer: by("a", 1, 0), StreamSeq: "1"}, "x")
	n.noted(entry.NotePayload{Writer: by("b", 0, 0)}, "y")
	n.propose(Propose{Kind: ProposePosition, Group: "g", Start: 1})
	w.run()
	n.noted(entry.NotePayload{Writer: by("a", 1, 1), StreamSeq: "2", Close: true}, "z")
	n.sync(1) // This commits the note, but not its batch.
	return n
}

func TestNotesMatchTheirGoldenFiles(t *testing.T) {
	stored := golden.File(t, 2, "durable-notes.hex", withPendingClose(t).r.d.Encode())
	d, err := DecodeDurable(stored)
	if err != nil || !bytes.Equal(d.Encode(), stored) || d.Closed() || d.state.noted().waiting == nil {
		t.Fatalf("the checkpoint does not decode to an open shard with a waiting note: %v", err)
	}
	d.advance(d.Last())
	s, err := DecodeState(golden.File(t, 2, "state-closed.hex", d.state.Encode()))
	if err != nil {
		t.Fatal(err)
	}
	want := notes{streamSeq: "2", closedAt: s.lsn, closer: by("a", 1, 1)}
	if s.noted() != want || len(s.table.writers()) != 2 || len(s.Positions("g")) != 1 {
		t.Errorf("the state has %+v and the writers %v, want %+v, two writers and a position", s.noted(), s.table.writers(), want)
	}
}

func TestSalvageKeepsOnlyTheNotesOfTheBase(t *testing.T) {
	d := withPendingClose(t).r.d
	d.advance(d.Last())
	s := &d.state
	if whole := SalvageState(s, s.lsn+2, s.lsn, s.next, s.time); !whole.Closed() || len(whole.table.writers()) != 2 {
		t.Errorf("a base after the close has %+v, want it closed and with both writers", whole.noted())
	}
	early, err := DecodeState(SalvageState(s, s.lsn-2, 1, s.next-1, s.time).Encode())
	if err != nil || early.Closed() || len(early.table.writers()) != 1 {
		t.Errorf("a base before the close has %+v (error %v), want it open and with one writer", early.noted(), err)
	}
}
