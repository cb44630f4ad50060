package feature_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/table"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// fakeShard is a log in memory from which a test can remove batches. It is also the host.
type fakeShard struct {
	t       testing.TB
	codec   batch.Codec
	service *table.Service
	config  table.Config

	mu      sync.Mutex
	entries []entry.Entry
	tail    meta.Offset
	held    bool
	busy    bool // A plain append precedes every write of the table, unless appends are held.
}

func newFakeShard(t testing.TB) *fakeShard {
	s := &fakeShard{t: t, config: table.Config{Shards: 1, StreamConfig: catalog.StreamConfig{Compact: true, MaxRecordBytes: 1 << 20}.Over(catalog.StreamConfig{})}}
	s.failOver()
	return s
}

// failOver replaces the service by one that has no index.
func (s *fakeShard) failOver() {
	s.service = table.New(table.Options{Host: s, Now: time.Now, Views: s.codec.Views})
}

func (s *fakeShard) Lead(context.Context, meta.ShardID) (table.Shard, error) { return s, nil }
func (s *fakeShard) LikelyTime() meta.Micros                                 { return meta.MicrosOf(time.Now()) }
func (s *fakeShard) EarliestTime() (meta.Micros, bool)                       { return meta.MicrosOf(time.Now()), true }
func (s *fakeShard) Context() context.Context                                { return s.t.Context() }
func (s *fakeShard) Lineage() meta.Lineage                                   { return 1 }
func (s *fakeShard) Go(f func())                                             { go f() }
func (s *fakeShard) Confirm(context.Context) error                           { return nil }
func (s *fakeShard) Drain(context.Context) error                             { return nil }
func (s *fakeShard) Archived(meta.Offset) bool                               { return false }
func (s *fakeShard) Open(context.Context) (table.Cursor, error)              { return s, nil }
func (s *fakeShard) Wait(context.Context, meta.Offset) error                 { return nil }
func (s *fakeShard) Release()                                                {}
func (s *fakeShard) Close()                                                  {}

func (s *fakeShard) Spread(ctx context.Context, offsets []meta.Offset, read func(context.Context, int, int) error) error {
	return read(ctx, 0, len(offsets))
}

func (s *fakeShard) Hold() func() {
	s.held = true
	return func() { s.held = false }
}

func (s *fakeShard) Ends() reader.Ends {
	s.mu.Lock()
	defer s.mu.Unlock()
	return reader.Ends{Tail: s.tail, Lineage: 1}
}

func (s *fakeShard) Read(_ context.Context, from meta.Offset, _ int) (reader.Page, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, e := range s.entries {
		if next := reader.NextOffset(e); next > from {
			return reader.Page{Entries: s.entries[i : i+1], Next: next}, nil
		}
	}
	return reader.Page{Next: s.tail}, nil
}

func (s *fakeShard) Append(_ context.Context, data []byte, expected meta.Offset, proposed func()) (meta.Micros, error) {
	if s.busy && !s.held {
		s.append(batch.Record{Key: []byte("n"), Value: []byte("100")})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer proposed()
	if expected != s.tail {
		return 0, &meta.ConditionFailed{Expected: expected, Actual: s.tail}
	}
	batch.SetBase(data, int64(s.tail), 0)
	e := entry.Entry{Header: entry.Header{Offset: s.tail, Time: meta.MicrosOf(time.Now())}, Payload: data}
	s.entries, s.tail = append(s.entries, e), reader.NextOffset(e)
	return e.Time, nil
}

func (s *fakeShard) append(records ...batch.Record) {
	data, err := s.codec.Encode(records, batch.None, batch.NoProducer())
	if err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	batch.SetBase(data, int64(s.tail), 0)
	s.entries = append(s.entries, entry.Entry{Header: entry.Header{Offset: s.tail, Time: meta.MicrosOf(time.Now())}, Payload: data})
	s.tail += meta.Offset(len(records))
}

// compact removes the batches that begin at the given offsets.
func (s *fakeShard) compact(offsets ...meta.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = slices.DeleteFunc(slices.Clone(s.entries), func(e entry.Entry) bool { return slices.Contains(offsets, e.Offset) })
}

func (s *fakeShard) run(ops ...table.Op) []table.Result {
	s.t.Helper()
	results, err := s.service.Execute(s.t.Context(), new(s.config), ops)
	if err != nil {
		s.t.Fatal(err)
	}
	return results
}

func put(key, value string) table.Op {
	return table.Op{Kind: table.Put, Key: []byte(key), Value: []byte(value)}
}

func get(key string) table.Op { return table.Op{Kind: table.Get, Key: []byte(key)} }

func (s *fakeShard) holds(want ...string) {
	s.t.Helper()
	entries, _, err := s.service.List(s.t.Context(), new(s.config), table.Range{Limit: 100, MaxBytes: 1 << 20})
	var got []string
	for _, e := range entries {
		got = append(got, fmt.Sprintf("%s=%s", e.Key, e.Value))
	}
	if err != nil || !slices.Equal(got, want) {
		s.t.Fatalf("the table holds %q (error %v), want %q", got, err, want)
	}
}

func TestV4_AWatchThatMeetsAGapIsBehind(t *testing.T) {
	for _, c := range []struct {
		removed []meta.Offset
		next    meta.Offset
		want    table.Phase
	}{
		{[]meta.Offset{0}, 1, table.Following},
		{[]meta.Offset{0}, 0, table.Behind},
		{[]meta.Offset{1}, 0, table.Behind},
		{[]meta.Offset{1, 2}, 1, table.Behind},
	} {
		s := newFakeShard(t)
		for _, value := range []string{"a", "b", "c"} {
			s.run(put("k", value))
		}
		s.compact(c.removed...)
		watch := table.Watch{Position: table.Position{Phase: table.Following, Lineage: 1, Next: c.next}, MaxBytes: 1 << 20}
		if _, at, err := s.service.Watch(t.Context(), &s.config, watch); err != nil || at.Phase != c.want {
			t.Errorf("a watch from %d without the offsets %v is in phase %d (error %v), want %d", c.next, c.removed, at.Phase, err, c.want)
		}
	}
}

func TestAnIndexIsBuiltAcrossGaps(t *testing.T) {
	s := newFakeShard(t)
	for _, op := range []table.Op{put("a", "1"), put("a", "2"), put("b", "1"), put("b", "2"), put("c", "1"), {Kind: table.Delete, Key: []byte("c")}} {
		s.run(op)
	}
	s.compact(0, 2, 4, 5)
	s.failOver()
	s.holds("a=2", "b=2")
	s.run(put("d", "1"))
	s.holds("a=2", "b=2", "d=1")
}

func TestAnIndexThatMissedADeleteIsBuiltAgain(t *testing.T) {
	for _, cached := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newFakeShard(t)
			s.append(batch.Record{Key: []byte("k"), Value: []byte("v")})
			s.run(put("other", "v"))
			s.append(batch.Record{Key: []byte("k")})
			if cached { // Only the age of the index shows that it cannot be trusted.
				s.compact(2)
				s.holds("k=v", "other=v")
				s.append(batch.Record{Key: []byte("k")})
				time.Sleep(s.config.DeleteRetention)
			}
			s.compact(0, 2, 3)
			s.holds("other=v")
		})
	}
}

func TestV1_AWriteThatWasOvertakenIsDecidedAgain(t *testing.T) {
	s := newFakeShard(t)
	s.run(put("n", "1"))
	s.busy = true
	if got := s.run(table.Op{Kind: table.Add, Key: []byte("n"), Delta: 1})[0]; got.Sum != 101 {
		t.Errorf("add = %+v, want 101, which follows the plain append", got)
	}
}

func TestV2_RepeatedAndLateWritesAreNotApplied(t *testing.T) {
	s := newFakeShard(t)
	add := func(sequence uint64) table.Op {
		return table.Op{Kind: table.Add, Key: []byte("n"), Delta: 1, RequestID: "w", Sequence: sequence}
	}
	create := table.Op{Kind: table.Put, Key: []byte("n"), IfAbsent: true, RequestID: "create"}
	got := s.run(add(1), add(1), add(2), add(1), create)
	if got[0].Sum != 1 || got[1].Sum != 1 || got[2].Sum != 2 || !errors.Is(got[3].Err, meta.ErrInvalid) || !errors.Is(got[4].Err, table.ErrKeyExists) {
		t.Fatalf("results = %+v, want the sums 1, 1 and 2, and two refusals", got)
	}
	s.run(table.Op{Kind: table.Delete, Key: []byte("n")})
	if got := s.run(create)[0]; !errors.Is(got.Err, table.ErrKeyExists) {
		t.Errorf("the repeated put = %+v, want its first answer", got)
	}
	s.failOver()
	if got := s.run(add(1), add(2)); got[0].Err == nil || got[1].Sum != 2 {
		t.Errorf("results after a failover = %+v, want a refusal and the sum 2", got)
	}
	s.holds()
}

func TestLargeBatchesAreSplit(t *testing.T) {
	s, large := newFakeShard(t), string(make([]byte, 1<<20))
	var puts, gets []table.Op
	for i := range 9 {
		puts, gets = append(puts, put(fmt.Sprint(i), large)), append(gets, get(fmt.Sprint(i)))
	}
	s.run(puts...)
	for i, r := range s.run(gets...) {
		if deferred := errors.As(r.Err, new(*meta.Throttled)); deferred != (i == 8) || !deferred && string(r.Value) != large {
			t.Errorf("get %d returned %d bytes (error %v), want the value for all but the last", i, len(r.Value), r.Err)
		}
	}
}

func keyRecords(from, to int) (records []batch.Record) {
	for i := from; i < to; i++ {
		records = append(records, batch.Record{Key: fmt.Appendf(nil, "key-%012d", i), Value: make([]byte, 100)})
	}
	return records
}

func TestV6_PlainAppendsCannotGrowTheIndexWithoutBound(t *testing.T) {
	s := newFakeShard(t)
	s.config.IndexBytes = 1 << 10
	s.append(keyRecords(0, 20_000)...)
	ops := []table.Op{get("key-000000000007")}
	for range 2 {
		if _, err := s.service.Execute(t.Context(), new(s.config), ops); !errors.Is(err, table.ErrFull) {
			t.Fatalf("error = %v, want that the table is full", err)
		}
	}
	s.config.IndexBytes = 1 << 20
	if got := s.run(ops...)[0]; len(got.Value) != 100 {
		t.Errorf("get after raising the limit = %+v, want the value", got)
	}
}

// The header holds whole milliseconds, so an expiry that is copied by each add could drift.
func TestV3_AddsDoNotMoveAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := newFakeShard(t), time.Now()
		add := table.Op{Kind: table.Add, Key: []byte("n"), Delta: 1}
		s.run(table.Op{Kind: table.Put, Key: add.Key, Value: []byte("0"), TTL: time.Second})
		for range 1000 {
			time.Sleep(300 * time.Microsecond)
			s.run(add)
		}
		if got, want := s.run(get("n"))[0].TTL, time.Second-time.Since(began); got != want {
			t.Errorf("the counter has %v left, want %v", got, want)
		}
	})
}

func TestAnAddRepairsAnIndexThatMissedADelete(t *testing.T) {
	s := newFakeShard(t)
	s.append(batch.Record{Key: []byte("n"), Value: []byte("5")})
	s.run(put("other", "v"))
	s.append(batch.Record{Key: []byte("n")})
	s.compact(0, 2)
	if got := s.run(table.Op{Kind: table.Add, Key: []byte("n"), Delta: 1})[0]; got.Sum != 1 {
		t.Errorf("add = %+v, want the sum 1", got)
	}
}
