package replica

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

func stamped(lineage, generation uint64) *CommitDetail {
	return &CommitDetail{Stamp: entry.Stamp{Lineage: lineage, Generation: generation}}
}

func fence(lineage, generation uint64) *CommitDetail {
	d := stamped(lineage, generation)
	d.Keep = true
	return d
}

func asQueue() *CommitDetail {
	return &CommitDetail{Queue: entry.QueueSettings{LeaseMillis: 30_000, MaxAttempts: 5, MaxUnfinished: 100}}
}

// progress returns a proposal for the current epoch and generation of a queue.
func (n *node) progress(group string, ranges ...entry.Range) Propose {
	c := entry.QueuePayload{Group: group, Ranges: ranges}
	return Propose{Kind: ProposeProgress, Bytes: c.AppendTo(nil), Lineage: lineage, Epoch: n.r.epoch, LSN: n.r.d.position(group).Queue.Generation}
}

func (n *node) submit(p Propose) Answer {
	id := n.propose(p)
	n.w.run()
	return n.answer(id)
}

func done(first, next meta.Offset) entry.Range {
	return entry.Range{First: first, Next: next, Failures: entry.Done}
}

// Rows: G3, G5
func TestLowerStampsAreRefused(t *testing.T) {
	w, n := lone(t, Twins{})
	n.append(plain("a", "b", "c", "d"))
	for i, c := range []struct {
		p             Propose
		want          int
		stale, writes bool
	}{
		{Propose{Detail: fence(1, 5)}, -1, false, true},
		{Propose{Detail: fence(1, 5)}, -1, false, false},
		{Propose{Start: 1, Detail: stamped(1, 4)}, -1, true, false},
		{Propose{Start: 2, Detail: stamped(1, 5)}, 2, false, true},
		{Propose{Start: 2, Detail: stamped(1, 5)}, 2, false, false},
		{Propose{Start: 1, Detail: stamped(1, 6)}, 2, false, true},
		{Propose{Start: 2, Detail: stamped(1, 5)}, 2, true, false},
		{Propose{Start: 3}, 3, false, true},
		{Propose{Start: 4, Detail: stamped(1, 5)}, 3, true, false},
		{Propose{Detail: fence(2, 1)}, 3, false, true},
		{Propose{Start: 0, Rewind: true, Detail: stamped(1, 99)}, 3, true, false},
		{Propose{Forget: true, Detail: stamped(2, 2)}, -1, false, true},
		{Propose{Start: 4, Detail: stamped(2, 1)}, -1, true, false},
		{Propose{Forget: true}, -1, false, true},
	} {
		c.p.Group = "g"
		before := n.r.d.Last()
		a := n.place(c.p)
		_, stale := errors.AsType[*StaleStamp](a.Err)
		if wrote := n.r.d.Last() > before; stale != c.stale || !stale && a.Err != nil || wrote != c.writes || n.at("g") != c.want {
			t.Errorf("step %d: error %v, wrote %t, position %d, want stale %t, wrote %t, position %d", i, a.Err, wrote, n.at("g"), c.stale, c.writes, c.want)
		}
	}
	if table := &n.r.d.state.table; table.positionsVersion() != formatVersion || table.groupBytes != 0 {
		t.Errorf("the deleted group left %+v", table.positions)
	}
	w.same()
}

// Rows: G3
func TestPendingStampRefusesALowerOne(t *testing.T) {
	_, n := lone(t, Twins{})
	n.propose(Propose{Kind: ProposePosition, Group: "g", Detail: fence(1, 2)})
	if a := n.place(Propose{Group: "g", Detail: stamped(1, 1)}); !errors.As(a.Err, new(*StaleStamp)) {
		t.Errorf("got %v, want a stale stamp", a.Err)
	}
}

func TestPositionsAndProducersHaveSeparateBudgets(t *testing.T) {
	w := newWorld(t, 1, Twins{})
	n := w.nodes[0]
	n.cfg.Limits.TableSoft, n.cfg.Limits.Groups = 3*(clientSize+storedSize), 1000
	n.r = New(n.cfg, NewDurable())
	w.grant(0)
	w.run()
	produce := func(id int64) error { return n.submit(Propose{Kind: ProposeBatch, Bytes: idem(id, 0, 0, "a")}).Err }
	commit := func(group string, bytes int) error {
		return n.place(Propose{Group: group, Detail: &CommitDetail{Metadata: strings.Repeat("m", bytes)}}).Err
	}
	if err := errors.Join(commit("large", 800), produce(1), produce(2), produce(3)); err != nil {
		t.Fatalf("a position took the space of producers: %v", err)
	}
	if err := produce(4); !errors.Is(err, meta.ErrExhausted) {
		t.Fatalf("the fourth producer got %v, want exhausted", err)
	}
	if err := commit("small", 1); err != nil {
		t.Errorf("producers took the space of positions: %v", err)
	}
	if err := commit("small", 200); !errors.Is(err, meta.ErrExhausted) {
		t.Errorf("metadata beyond the budget got %v, want exhausted", err)
	}
	if err := commit("small", entry.MaxMetadata+1); !errors.Is(err, meta.ErrInvalid) {
		t.Errorf("oversized metadata got %v, want invalid", err)
	}
}

func TestAGroupHasOneMode(t *testing.T) {
	_, n := lone(t, Twins{})
	n.append(plain("a", "b"))
	n.place(Propose{Group: "readers", Start: 1})
	n.place(Propose{Group: "members", Detail: fence(1, 1)})
	n.place(Propose{Group: "workers", Detail: asQueue()})
	for _, p := range []Propose{
		{Group: "readers", Detail: asQueue()}, {Group: "members", Detail: asQueue()},
		{Group: "workers", Start: 1}, {Group: "workers", Detail: fence(1, 1)}, {Group: "workers", Rewind: true, Detail: stamped(1, 1)},
	} {
		before := n.r.d.Last()
		if a := n.place(p); !errors.As(a.Err, new(*WrongMode)) || n.r.d.Last() != before {
			t.Errorf("%+v got %v, want a wrong mode and no entry", p, a.Err)
		}
	}
}

// Rows: Q1, Q2, Q6
func TestQueueProgress(t *testing.T) {
	w, n := lone(t, Twins{})
	n.append(plain("0", "1", "2", "3", "4", "5", "6", "7"))
	n.place(Propose{Group: "q", Detail: asQueue()})
	check := func(offset meta.Offset, removed uint64, ranges ...entry.Range) {
		t.Helper()
		p := n.r.d.Positions("q")[0]
		if p.Offset != offset || p.Queue.Removed != removed || !slices.Equal(p.Queue.Ranges, ranges) {
			t.Fatalf("position %d with %+v, want position %d, %d removed, ranges %v", p.Offset, p.Queue, offset, removed, ranges)
		}
	}
	failed := entry.Range{First: 1, Next: 2, Failures: 2, RetryAt: 99}
	n.submit(n.progress("q", failed, done(2, 4), done(6, 7)))
	check(0, 0, failed, done(2, 4), done(6, 7))
	n.submit(n.progress("q", done(0, 1), entry.Range{First: 1, Next: 3, Failures: 1}))
	check(1, 0, failed, done(2, 4), done(6, 7))
	n.submit(Propose{Kind: ProposeTrim, Start: 6})
	n.submit(n.progress("q"))
	check(7, 3)

	beforeReset := n.progress("q", done(7, 8))
	n.place(Propose{Group: "q", Start: 6, Rewind: true})
	beforeElection := n.progress("q", done(7, 8))
	if a := n.submit(beforeReset); !errors.Is(a.Err, ErrQueueChanged) {
		t.Errorf("progress from before a reset got %v", a.Err)
	}
	w.grant(0)
	w.run()
	if a := n.submit(beforeElection); !errors.Is(a.Err, ErrQueueChanged) {
		t.Errorf("progress from an earlier epoch got %v", a.Err)
	}
	check(6, 0)
	w.same()
}

func TestMergeRangesAgreesWithAnArray(t *testing.T) {
	const size = 40
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var want [size]uint16
		var merged []entry.Range
		for range 6 {
			var delta []entry.Range
			for at := random.IntN(8); at < size; at += random.IntN(8) {
				r := entry.Range{First: meta.Offset(at), Failures: []uint16{1, 2, entry.Done}[random.IntN(3)]}
				for end := min(at+1+random.IntN(5), size); at < end; at++ {
					want[at] = max(want[at], r.Failures)
				}
				r.Next = meta.Offset(at)
				delta = append(delta, r)
			}
			merged = MergeRanges(merged, delta, 0, size)
		}
		var got [size]uint16
		for i, r := range merged {
			if i > 0 && merged[i-1].Next == r.First && merged[i-1].Failures == r.Failures {
				t.Fatalf("%v has equal neighbors", merged)
			}
			for at := r.First; at < r.Next; at++ {
				got[at] = r.Failures
			}
		}
		if got != want {
			t.Fatalf("merged %v, want %v", got, want)
		}
	}
}

func TestGroupStateMatchesItsGoldenFiles(t *testing.T) {
	_, n := lone(t, Twins{})
	n.append(plain(strings.Split("0123456789", "")...))
	n.place(Propose{Group: "plain", Start: 1})
	n.place(Propose{Group: "fenced", Detail: fence(1<<32, 4)})
	n.place(Propose{Group: "kafka", Start: 2, Detail: &CommitDetail{Stamp: entry.Stamp{Lineage: 1 << 32, Generation: 7}, Metadata: "note", LeaderEpoch: 3}})
	n.place(Propose{Group: "queue", Detail: asQueue()})
	n.submit(n.progress("queue", done(0, 1), entry.Range{First: 2, Next: 3, Failures: 2, RetryAt: 1e15}, done(4, 9)))
	n.propose(Propose{Kind: ProposePosition, Group: "kafka", Start: 3, Detail: stamped(1<<32, 8)})
	n.propose(n.progress("queue", done(1, 2)))

	state := golden.File(t, 2, "state-groups.hex", n.r.d.state.Encode())
	s, err := DecodeState(state)
	if err != nil || !bytes.Equal(s.Encode(), state) || s.table.groupBytes != n.r.d.state.table.groupBytes {
		t.Fatalf("the state changes when it is decoded: %v", err)
	}
	if p := s.Positions("kafka")[0]; fmt.Sprint(p.Offset, p.Metadata, p.LeaderEpoch, p.Stamp.Generation) != "2note3 7" {
		t.Errorf("the position decodes to %+v", p)
	}
	for cut := range state {
		if _, err := DecodeState(state[:cut]); err == nil {
			t.Fatalf("a state that is cut at byte %d is accepted", cut)
		}
	}
	durable := golden.File(t, 2, "durable-groups.hex", n.r.d.Encode())
	if d, err := DecodeDurable(durable); err != nil || !bytes.Equal(d.Encode(), durable) {
		t.Errorf("the checkpoint changes when it is decoded: %v", err)
	}
	if _, err := DecodeState(SalvageState(s, s.lsn, s.lsn+1, 5, s.time).Encode()); err != nil {
		t.Errorf("a state that was salvaged with fewer records is invalid: %v", err)
	}
}
