package replica

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// relaxed proposes a batch under Kafka's rules, to a shard that remembers at most so many producers.
func (n *node) relaxed(b []byte, most int) uint64 {
	return n.propose(Propose{Kind: ProposeBatch, Bytes: b, Relaxed: true, Producers: most})
}

func (n *node) producerIDs() (ids []int64) {
	for _, c := range n.r.d.state.table.clients {
		ids = append(ids, c.id)
	}
	return ids
}

// outcomeOf describes the answer to a batch in a word or two.
func outcomeOf(a Answer) string {
	_, gap := errors.AsType[*meta.SequenceGap](a.Err)
	switch {
	case a.Applied == AppliedUnknown:
		return "unknown"
	case gap:
		return "gap"
	case errors.Is(a.Err, meta.ErrProducerFence):
		return "fenced"
	case errors.Is(a.Err, meta.ErrExhausted):
		return "full"
	case a.Err != nil:
		return a.Err.Error()
	case a.OffsetUnknown:
		return "forgotten"
	case a.Duplicate:
		return fmt.Sprint("duplicate ", a.First)
	}
	return fmt.Sprint("stored ", a.First)
}

// Rows: C3
func TestRelaxedSequences(t *testing.T) {
	const top = math.MaxInt32
	rows := []struct {
		id              int64
		epoch           int16
		seq             int32
		records         string
		follows, strict bool
		want            string
	}{
		{id: 1, seq: 5, records: "ab", follows: true, want: "gap"},
		{id: 1, seq: 5, records: "ab", want: "stored 0"},
		{id: 1, seq: 5, records: "xy", want: "duplicate 0"},
		{id: 1, seq: 5, records: "abc", want: "gap"},
		{id: 1, seq: 6, records: "b", want: "gap"},
		{id: 1, seq: 0, records: "v", want: "gap"},
		{id: 1, seq: 0, records: "v", strict: true, want: "unknown"},
		{id: 1, seq: 8, records: "d", want: "gap"},
		{id: 1, seq: 7, records: "c", follows: true, want: "stored 2"},
		{id: 1, seq: 5, records: "ab", follows: true, want: "duplicate 0"},
		{id: 1, epoch: 1, seq: 8, records: "d", want: "gap"},
		{id: 1, epoch: 1, seq: 0, records: "d", want: "stored 3"},
		{id: 1, epoch: 0, seq: 8, records: "d", want: "fenced"},
		{id: 2, epoch: 9, seq: top - 1, records: "efg", want: "stored 4"},
		{id: 2, epoch: 9, seq: 1, records: "h", want: "stored 7"},
		{id: 2, epoch: 9, seq: top - 1, records: "efg", want: "duplicate 4"},
		{id: 3, seq: top, records: "i", want: "stored 8"},
		{id: 3, seq: 0, records: "j", want: "stored 9"},
	}
	for _, commitEach := range []bool{true, false} {
		w, nodes := three(t, Twins{})
		var ids []uint64
		for _, r := range rows {
			b := idem(r.id, r.epoch, r.seq, strings.Split(r.records, "")...)
			ids = append(ids, nodes[0].propose(Propose{Kind: ProposeBatch, Bytes: b, Relaxed: !r.strict, Follows: r.follows}))
			if commitEach {
				w.run()
			}
		}
		w.run()
		for i, r := range rows {
			if got := outcomeOf(nodes[0].answer(ids[i])); got != r.want {
				t.Errorf("committing each %v: row %+v: got %s", commitEach, r, got)
			}
		}
		w.same()
	}
}

// The producer's first batch is lost, and so many later ones are stored that its window is full.
// Rows: C3
func TestC3_UnstoredBatchIsNoDuplicate(t *testing.T) {
	twin(t, Twins{AssumeForgotten: true}, func(t *testing.T, twins Twins) {
		w, n := lone(t, twins)
		for seq := range int32(window + 2) {
			n.relaxed(idem(1, 0, seq+1, "later"), 0)
			first := n.relaxed(idem(1, 0, 0, "first"), 0)
			w.run()
			got := outcomeOf(n.answer(first))
			must(got == "gap", "after %d later batches, the unstored first one is answered with %q, want a gap", seq+1, got)
		}
	})
}

func TestEvictionTakesTheLongestSilent(t *testing.T) {
	for _, commitEach := range []bool{true, false} {
		w, nodes := three(t, Twins{})
		n := nodes[0]
		for _, b := range [][]byte{idem(9, 0, 0, "a"), idem(5, 0, 0, "b"), idem(7, 0, 0, "c"), idem(9, 0, 1, "d"), idem(1, 0, 0, "e"), idem(2, 0, 0, "f")} {
			if n.relaxed(b, 3); commitEach {
				w.run()
			}
		}
		w.run()
		if got, want := n.producerIDs(), []int64{1, 2, 9}; !slices.Equal(got, want) {
			t.Errorf("committing each %v: producers = %v, want %v", commitEach, got, want)
		}
		retry, strict := n.relaxed(idem(9, 0, 0, "a"), 3), n.propose(Propose{Kind: ProposeBatch, Bytes: idem(3, 0, 0, "g"), Producers: 3})
		evicted := n.relaxed(idem(5, 0, 1, "h"), 3)
		w.run()
		for id, want := range map[uint64]string{retry: "duplicate 0", strict: "full", evicted: "stored 6"} {
			if got := outcomeOf(n.answer(id)); got != want {
				t.Errorf("committing each %v: got %s, want %s", commitEach, got, want)
			}
		}
		w.same()
	}
}

func TestACrowdedShardReplacesOnlySilentProducers(t *testing.T) {
	for _, commitEach := range []bool{true, false} {
		w, nodes := three(t, Twins{})
		n, start, sequences := nodes[0], meta.MicrosOf(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)), map[int64]int32{}
		// send proposes a batch of each producer, some seconds after the start.
		send := func(second meta.Micros, relaxed bool, want string, producers ...int64) {
			t.Helper()
			var ids []uint64
			for _, id := range producers {
				ids = append(ids, n.propose(Propose{Kind: ProposeBatch, Bytes: idem(id, 0, sequences[id], "a"), Relaxed: relaxed, Crowded: true, Now: start + second*1e6}))
				if commitEach {
					w.run()
				}
			}
			w.run()
			for i, id := range ids {
				if got := outcomeOf(n.answer(id)); !strings.HasPrefix(got, want) {
					t.Fatalf("committing each %v: producer %d after %d s: got %s, want %s", commitEach, producers[i], second, got, want)
				} else if want == "stored" {
					sequences[producers[i]]++
				}
			}
		}
		var first []int64
		for id := range int64(crowdedMinimum) {
			first = append(first, id)
		}
		send(0, true, "stored", first...)
		send(59, true, "stored", first[2:]...)
		send(59, true, "full", 100)
		send(60, false, "full", 100)
		send(60, true, "stored", 100, 101)
		send(60, true, "full", 102)
		if got, want := n.producerIDs(), append(first[2:], 100, 101); !slices.Equal(got, want) {
			t.Errorf("committing each %v: producers = %v, want %v", commitEach, got, want)
		}
		w.same()
	}
}

func TestRelaxedProducersLeaveSpaceForOthers(t *testing.T) {
	w, n := lone(t, Twins{})
	for id := range int64(50) {
		n.relaxed(idem(id, 0, 0, "a"), 32)
	}
	w.run()
	for i, want := range []string{"stored 50", "stored 51", "full"} {
		id := n.propose(Propose{Kind: ProposeBatch, Bytes: idem(int64(100+i), 0, 0, "a"), Producers: 32})
		w.run()
		if got := outcomeOf(n.answer(id)); got != want {
			t.Errorf("strict producer %d: got %s, want %s", i, got, want)
		}
	}
	n.relaxed(idem(200, 0, 0, "a"), 3) // The stream's bound was lowered.
	w.run()
	if got, want := n.producerIDs(), []int64{100, 101, 200}; !slices.Equal(got, want) {
		t.Errorf("producers = %v, want %v", got, want)
	}
}

// Many producers write to a small table through crashes, checkpoints and elections that truncate
// evictions. No batch is refused for space, the table stays bounded, every acknowledged batch is at
// its offset, and replicas, replays and the fold of an archive mark agree.
// Rows: C3
func TestRelaxedProducersUnderFaults(t *testing.T) {
	const hard = 12 * (clientSize + 4*storedSize)
	for seed := range uint64(12) {
		random := newRand(t, seed)
		w := newWorld(t, 3, Twins{})
		for _, n := range w.nodes {
			n.cfg.Limits.TableSoft, n.cfg.Limits.TableHard = hard/2, hard
			n.r = New(n.cfg, NewDurable())
		}
		w.grant(0)
		w.run()
		leader, next, sent := 0, map[int64]int32{}, map[uint64]string{}
		for range 400 {
			switch n := w.nodes[leader]; random.IntN(30) {
			case 0: // The leader's newest entries reach no other replica.
				w.net, leader = nil, (leader+1)%3
				w.grant(leader)
				w.run(leader, (leader+1)%3)
				w.tick()
			case 1:
				w.nodes[random.IntN(3)].save()
			case 2:
				w.nodes[(leader+1)%3].crash(0)
				w.tick()
			case 3, 4, 5, 6, 7, 8, 9, 10:
				w.run()
			default:
				id := random.Int64N(1 + random.Int64N(20))
				seq := max(0, next[id]-random.Int32N(8)/3*random.Int32N(3))
				next[id] = max(next[id], seq+1)
				epoch := int16(w.epoch) // A client raises its epoch after a gap.
				value := fmt.Sprint(id, epoch, seq)
				sent[n.relaxed(idem(id, epoch, seq, value), 8*int(seed%2))] = value
			}
			for _, n := range w.nodes {
				if size := n.r.d.state.table.bytes; size > hard {
					t.Fatalf("the producers take %d bytes, want at most %d", size, hard)
				}
			}
			if random.IntN(40) == 0 {
				clear(next)
			}
		}
		for range 4 {
			w.tick()
			w.run()
		}
		w.same()

		fold, _ := NewRefold(nil, time.Hour)
		evictions, batches := 0, map[meta.Offset][]byte{}
		for _, e := range w.nodes[leader].whole() {
			if err := fold.Apply(&e); err != nil {
				t.Fatal(err)
			}
			state, err := DecodeState(fold.State().Encode())
			if err != nil || state.table.bytes != fold.s.table.bytes {
				t.Fatalf("the state at LSN %d does not decode to itself: %v", e.LSN, err)
			}
			fold = &Refold{s: *state} // As after a hibernation or a restore.
			switch e.Kind {
			case entry.Evict:
				evictions++
			case entry.Batch:
				batches[e.Offset] = e.Payload
			}
		}
		if !bytes.Equal(fold.State().Encode(), w.nodes[leader].r.d.state.Encode()) || evictions == 0 {
			t.Errorf("after %d evictions, want some, and a refolded state that equals the leader's", evictions)
		}
		for _, n := range w.nodes {
			for id, a := range n.answers {
				if errors.Is(a.Err, meta.ErrExhausted) || a.Err == nil && (a.OffsetUnknown || !bytes.HasSuffix(batches[a.First], []byte(sent[id]+"\x00"))) {
					t.Errorf("batch %q is answered with %+v, and that offset holds %q", sent[id], a, batches[a.First])
				}
			}
		}
	}
}

func TestPendingEvictionMatchesItsGoldenFile(t *testing.T) {
	w, n := lone(t, Twins{})
	n.relaxed(idem(1, 0, 7, "a"), 2)
	n.relaxed(idem(2, 0, 0, "b"), 2)
	w.run()
	n.relaxed(idem(3, 0, 0, "c"), 2)
	stored := golden.File(t, 2, "durable-evict.hex", n.r.d.Encode())
	d, err := DecodeDurable(stored)
	if err != nil || !bytes.Equal(d.Encode(), stored) {
		t.Fatalf("the checkpoint changes when it is decoded: %v", err)
	}
	if d.advance(d.Last()); len(d.state.table.clients) != 2 || d.state.table.find(1) != nil {
		t.Errorf("the commit leaves %d producers, want producers 2 and 3", len(d.state.table.clients))
	}
}

func TestAnEvictedProducerIsRefusedIfItsBatchMayBeARetry(t *testing.T) {
	w, nodes := three(t, Twins{})
	n := nodes[0]
	send := func(id int64, seq int32, notBefore meta.Micros) Answer {
		sent := n.propose(Propose{Kind: ProposeBatch, Bytes: idem(id, 0, seq, "a"), Relaxed: true, Producers: 1, NoteEviction: true, NotBefore: notBefore})
		w.run()
		return n.answer(sent)
	}
	stored := send(1, 0, 1).Time
	send(2, 0, 1)
	got := []string{outcomeOf(send(1, 0, stored-1)), outcomeOf(send(2, 0, 1)), outcomeOf(send(1, 1, stored))}
	if want := []string{"unknown", "duplicate 1", "stored 2"}; !slices.Equal(got, want) {
		t.Errorf("the retries of an evicted and a known producer, and a new batch of the first = %v, want %v", got, want)
	}
	w.same()
	n.propose(Propose{Kind: ProposeNote, Note: &entry.NotePayload{Close: true}})
	w.run()
	encoded := golden.File(t, 4, "state-evicted.hex", n.r.d.state.Encode())
	if s, err := DecodeState(encoded); err != nil || !s.mayHaveForgotten(stored-1) || !EncodesClosed(encoded) {
		t.Errorf("decoding the state: %v, want it to keep the eviction and the close", err)
	}
}

func TestOnlyAnOldLogMayHaveExpiredAProducer(t *testing.T) {
	for _, row := range []struct {
		age   uint64
		since meta.Micros
		want  bool
	}{{101, 899, true}, {101, 900, false}, {100, 1, false}} {
		s := newState(100)
		s.age, s.time = row.age, 1000
		if got := s.mayHaveForgotten(row.since); got != row.want {
			t.Errorf("%+v: got %v", row, got)
		}
	}
}
