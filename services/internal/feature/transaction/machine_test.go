package transaction

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/share"
)

// withOpen returns a machine with one open transaction, and its producer.
func withOpen(t *testing.T, memory int64) (*machine, Caller) {
	m, c := newMachine(newTable(1, &share.Pool{Limit: memory}), rand.Int64), Caller{Name: Name{"n", "id"}, Guard: anyone}
	if err := m.initialize(Init{Caller: c}); err != nil {
		t.Fatal(err)
	}
	c.Producer = m.states[c.Name].Producer
	if _, err := m.join(Join{Caller: c}); err != nil {
		t.Fatal(err)
	}
	return m, c
}

// Rows: X2
func TestARetryIsRecognizedAfterTheEpochRunsOut(t *testing.T) {
	for name, request := range map[string]func(*machine, Caller) error{
		"commit":         func(m *machine, c Caller) error { return m.end(End{Caller: c, Commit: true, Renew: true}) },
		"initialization": func(m *machine, c Caller) error { return m.initialize(Init{Caller: c, Renew: true}) },
		"timeout": func(m *machine, c Caller) error {
			m.abort(c.Name, byTimeout)
			return m.end(End{Caller: c, Renew: true})
		},
	} {
		m, c := withOpen(t, 0)
		m.maxEpoch = c.Producer.Epoch
		err := request(m, c)
		next := m.states[c.Name].Producer
		err = errors.Join(err, request(m, c))
		if s := m.states[c.Name]; err != nil || next.ID == c.Producer.ID || s.Producer != next || s.Last.endMarker().Producer != c.Producer {
			t.Errorf("%s: %+v, %v, want one new producer id, and a marker for the old one", name, s, err)
		}
	}
}

// Rows: X8
func TestIDsAreBoundedAndExpire(t *testing.T) {
	m, open := withOpen(t, 10<<10)
	refuse := func(*State) error { return errors.New("the id belongs to another token") }
	take := func(id int) error {
		return m.initialize(Init{Caller: Caller{Name: Name{"n", fmt.Sprint(id)}, Guard: refuse}})
	}
	var err error
	for id := 0; id < 100 && err == nil; id++ {
		err = take(id)
	}
	if !errors.Is(err, meta.ErrExhausted) {
		t.Fatalf("100 ids in 10 KiB: %v, want a refusal", err)
	}
	m.time += meta.Micros(guardedFor.Microseconds()) + 1
	if err := take(99); err != nil || m.states[Name{"n", "0"}] != nil {
		t.Errorf("after an hour: %v, want a new id in the place of the oldest", err)
	}
	m.time += meta.Micros(idleExpiry.Microseconds()) + 1
	if err := take(100); err != nil || len(m.states) != 2 || m.states[open.Name] == nil {
		t.Errorf("after 7 days: %v and %d ids, want the new one and the one with an open transaction", err, len(m.states))
	}
}

// Rows: X8
func TestFinishedIDsMakeRoomOldestFirst(t *testing.T) {
	const memory, ids = 1 << 20, 2000
	m, open := withOpen(t, memory)
	var commits []End
	for id := range ids {
		m.time++
		c := Caller{Name: Name{"n", fmt.Sprint(id)}, Guard: anyone}
		if err := m.initialize(Init{Caller: c}); err != nil {
			t.Fatalf("id %d: %v", id, err)
		}
		c.Producer = m.states[c.Name].Producer
		commits = append(commits, End{Caller: c, Commit: true})
		begin, err := m.join(Join{Caller: c, Participants: []Participant{{Stream: "s"}}})
		if err = errors.Join(err, m.end(commits[id])); err != nil {
			t.Fatalf("id %d: %v", id, err)
		}
		m.finish(begin.Number)
	}
	if used := m.sizes["n"]; used > memory/7 || used < memory/9 || m.states[open.Name] == nil {
		t.Fatalf("the ids take %d bytes, want about %d with the open one among them", used, memory/8)
	}
	for id, commit := range commits {
		var want error
		if id <= ids-len(m.states) {
			want = ErrForgotten
		}
		if err := m.end(commit); !errors.Is(err, want) {
			t.Fatalf("repeating the commit of id %d = %v, want %v", id, err, want)
		}
	}
}

func TestAFinishedIDIsChargedWhatItTakes(t *testing.T) {
	const ids = 3000
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	s := State{Last: Transaction{Phase: Committed}}
	for shard := range uint32(12) {
		s.Last.Participants = append(s.Last.Participants, Participant{Stream: "events", Shard: shard})
	}
	loaded, before := newTable(1, new(share.Pool)), heap()
	for id := range uint64(ids) {
		s.Name, s.Last.Number.Generation = Name{"n", fmt.Sprint("checkpoint-", id)}, id
		if err := loaded.apply(record{State: &s}.encode()); err != nil {
			t.Fatal(err)
		}
	}
	taken := (heap() - before) / ids
	charged := loaded.sizes["n"] / ids
	t.Logf("an id takes %d bytes and is charged %d, or %d while it is unfinished", taken, charged, s.size())
	if charged < taken*4/5 || charged > taken*5/4 {
		t.Errorf("an id is charged %d bytes, want about %d", charged, taken)
	}
}

func TestIDsGoOnWhenGroupsFillTheMemory(t *testing.T) {
	const memory = 1 << 20
	m, _ := withOpen(t, memory)
	m.memory.Add("n", memory)
	for id := range 500 {
		if err := m.initialize(Init{Caller: Caller{Name: Name{"n", fmt.Sprint(id)}, Guard: anyone}}); err != nil {
			t.Fatalf("id %d: %v", id, err)
		}
	}
	if used, want := m.sizes["n"], memory/keptShare; used < want*7/8 || used > want*9/8 {
		t.Errorf("the ids take %d bytes, want about %d", used, want)
	}
}

func TestATransactionHasALimitOfShards(t *testing.T) {
	m, c := withOpen(t, 0)
	r := Join{Caller: c}
	for shard := range uint32(10_000) {
		r.Participants = append(r.Participants, Participant{Stream: "s", Shard: shard})
	}
	if _, err := m.join(r); !errors.Is(err, meta.ErrInvalid) || len(m.states[c.Name].Last.Participants) > 0 {
		t.Errorf("joining 10,000 shards: %v, want a refusal without an effect", err)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"clock":2,"state":{"namespace":"n","id":"a","last":{"phase":"open","participants":[{"stream":"s"}]}}}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		first, second := newTable(1, new(share.Pool)), newTable(1, new(share.Pool))
		_ = first.apply(value)
		for _, again := range first.records() {
			if err := second.apply(again); err != nil {
				t.Fatalf("a rewritten record cannot be loaded: %v", err)
			}
		}
	})
}
