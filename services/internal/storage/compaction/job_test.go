package compaction

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"iter"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/recompress"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/tiering/segment"
)

const second = meta.Micros(1_000_000)

// record is a stored record with its append time.
type record struct {
	batch.Record
	Appended meta.Micros
}

// shard is an archive whose marks apply at once.
type shard struct {
	t        *testing.T
	faults   *fault.Bucket
	store    *tiering.Store
	codec    *batch.Codec
	policy   Policy
	keyBytes int

	now      meta.Micros
	lsn      meta.LSN
	start    meta.Offset
	manifest *tiering.Manifest
	history  []record // This is every record that was appended, by offset.
	marked   func() error
	repack   func([]byte) []byte // If set, it replaces each batch before it is archived.
}

var (
	shardID = meta.ShardID{Stream: meta.StreamName{Namespace: "a", Name: "b"}, Incarnation: 1}
	vector  = meta.Vector{{Epoch: 1, LSN: 1}}
)

func newShard(t *testing.T, codec *batch.Codec) *shard {
	s := &shard{
		t: t, faults: fault.New(mem.New("test")), codec: codec, now: 1000 * second, marked: func() error { return nil },
		policy: Policy{Lag: 10 * time.Second, DeleteRetention: time.Minute, SegmentBytes: 2000},
	}
	var err error
	s.store, err = tiering.New(tiering.Options{Bucket: s.faults, Cluster: meta.ClusterID{1}, BlockSize: 500, RetryMax: time.Millisecond})
	s.must(err)
	t.Cleanup(func() { s.must(s.store.Close()) })
	return s
}

func (s *shard) must(err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shard) header(kind entry.Kind) entry.Header {
	s.lsn++
	return entry.Header{Kind: kind, Level: 1, Lineage: 1, Epoch: 1, LSN: s.lsn, Offset: meta.Offset(len(s.history)), Time: s.now}
}

func (s *shard) mark(p entry.MarkPayload) {
	p, err := entry.DecodeMark(p.Encode())
	s.must(err)
	step, err := s.store.Next(s.t.Context(), shardID, s.manifest, s.header(entry.Mark), &p, vector)
	s.must(err)
	s.manifest = step.Manifest
}

// archive adds a segment with the given batches.
func (s *shard) archive(compression batch.Compression, batches ...[]batch.Record) {
	p := entry.MarkPayload{Start: 1, StartOffset: s.start, Level: 1}
	if s.manifest != nil {
		p.Start, p.Parent = s.manifest.ArchivedEnd, s.manifest.Mark
	}
	var entries []entry.Entry
	for _, records := range batches {
		e := entry.Entry{Header: s.header(entry.Batch)}
		var err error
		e.Payload, err = s.codec.Encode(records, compression, batch.NoProducer())
		s.must(err)
		if s.repack != nil {
			e.Payload = s.repack(e.Payload)
		}
		batch.SetBase(e.Payload, int64(e.Offset), 1)
		entries = append(entries, e)
		for _, r := range records {
			r.Offset = int64(len(s.history))
			s.history = append(s.history, record{r, s.now})
		}
	}
	p.End = s.lsn + 1
	ref, err := s.store.UploadSegment(s.t.Context(), tiering.Sealed{
		Identity: segment.Identity{Shard: shardID, Level: 1, Lineage: 1, Epoch: 1, FirstLSN: p.Start, NextLSN: p.End}, Vector: vector, State: []byte("state"),
		Entries: func(context.Context) iter.Seq2[entry.Entry, error] {
			return func(yield func(entry.Entry, error) bool) {
				for i := 0; i < len(entries) && yield(entries[i], nil); i++ {
				}
			}
		},
	})
	s.must(err)
	p.Segment = &ref
	s.mark(p)
}

// put archives one batch of records that are given as "key=value", or as "key" for a null value.
func (s *shard) put(pairs ...string) {
	var records []batch.Record
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if records = append(records, batch.Record{Key: []byte(key)}); ok {
			records[len(records)-1].Value = []byte(value)
		}
	}
	s.archive(batch.None, records)
}

func (s *shard) plan() Plan { return NewPlan(s.manifest, s.manifest.Segments, s.policy, s.now, 0) }

// compact runs a job, whether or not it is due.
func (s *shard) compact() error {
	job := Job{
		Compressor: new(recompress.Compressor),

		Store: s.store, Codec: s.codec, Policy: s.policy, Plan: s.plan(), Epoch: 1, KeyBytes: s.keyBytes,
		Now: func() (meta.Micros, error) { return s.now, nil },
		Commit: func(_ context.Context, changes []Change) (*tiering.Manifest, error) {
			for _, c := range changes {
				if p, needed := c.Mark(s.manifest); needed {
					s.mark(p)
				}
				if err := s.marked(); err != nil {
					return nil, err
				}
			}
			return s.manifest, nil
		},
	}
	return job.Run(s.t.Context(), s.manifest)
}

// read returns all records, by pages that must have no gap.
func (s *shard) read() (out []record) {
	r := s.store.NewReader(s.manifest, nil)
	defer r.Close()
	for at := s.manifest.StartOffset; at < s.manifest.NextOffset; {
		page, err := r.ReadRun(s.t.Context(), at, 700)
		s.must(err)
		for _, e := range page.Entries {
			_, err := s.codec.Validate(e.Payload, 0)
			s.must(err)
			for r, err := range s.codec.Records(e.Payload) {
				if s.must(err); meta.Offset(r.Offset) > at {
					s.t.Fatalf("a page has offset %d after %d, want no gap", r.Offset, at-1)
				} else if meta.Offset(r.Offset) == at {
					out, at = append(out, record{r, e.Time}), at+1
				}
			}
		}
		at = page.Next
	}
	return out
}

func (s *shard) want(offsets ...int64) {
	s.t.Helper()
	var got []int64
	for _, r := range s.read() {
		got = append(got, r.Offset)
	}
	if !slices.Equal(got, offsets) {
		s.t.Fatalf("offsets = %v, want %v", got, offsets)
	}
}

// model checks a shard against its history, slowly and obviously.
type model struct {
	*shard
	present map[int64]bool
	alone   map[int64]meta.Micros // This is when a null value was first seen without an older record of its key.
}

func (m *model) replaced(r record, below meta.Offset) bool {
	return slices.ContainsFunc(m.history[r.Offset+1:max(r.Offset+1, int64(below))], func(o record) bool { return string(o.Key) == string(r.Key) })
}

// check must hold after every mark.
func (m *model) check() {
	m.present = map[int64]bool{}
	seen := map[string]bool{}
	for _, r := range m.read() {
		if !reflect.DeepEqual(m.history[r.Offset], r) {
			m.t.Fatalf("the record at offset %d has changed:\n%s", r.Offset, cmp.Diff(m.history[r.Offset], r))
		}
		if _, known := m.alone[r.Offset]; r.Value == nil && !seen[string(r.Key)] && !known {
			m.alone[r.Offset] = m.now
		}
		m.present[r.Offset], seen[string(r.Key)] = true, true
	}
	old := meta.Offset(0)
	for int(old) < len(m.history) && m.history[old].Appended < m.now-10*second {
		old++
	}
	clear(seen)
	for _, r := range m.history[m.manifest.StartOffset:] {
		since, alone := m.alone[r.Offset]
		switch {
		case m.present[r.Offset]:
			seen[string(r.Key)] = true
		case meta.Offset(r.Offset) >= old:
			m.t.Fatalf("offset %d was removed within the lag", r.Offset)
		case m.replaced(r, old):
		case r.Value != nil:
			m.t.Fatalf("offset %d, the newest value of key %q, was removed", r.Offset, r.Key)
		case seen[string(r.Key)] || !alone || m.now-since < 60*second:
			m.t.Fatalf("the null value at offset %d was removed too early", r.Offset)
		}
	}
}

func randomBatch(rng *rand.Rand) (records []batch.Record) {
	for range 1 + rng.IntN(8) {
		r := batch.Record{Key: []byte(strings.Repeat("k", rng.IntN(25))), Time: rng.Int64N(1 << (1 + rng.IntN(24)))}
		if rng.IntN(4) > 0 {
			r.Value = []byte(strings.Repeat(fmt.Sprint(rng.IntN(10)), 100*rng.IntN(3)))
		}
		if rng.IntN(3) == 0 {
			r.Headers = []batch.Header{{Key: "h", Value: []byte{byte(rng.Int())}}, {Key: "null"}}
		}
		records = append(records, r)
	}
	return records
}

// Rows: K1, K2, K4, K5
func TestCompactionMatchesTheModel(t *testing.T) {
	codec, crash := new(batch.Codec), errors.New("crash")
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			m := &model{shard: newShard(t, codec), alone: map[int64]meta.Micros{}}
			m.keyBytes = []int{0, 1000, 500}[seed%3]
			grow := func() {
				if rng.IntN(8) == 0 {
					m.start += meta.Offset(rng.IntN(len(m.history) - int(m.start) + 1))
				}
				m.archive([]batch.Compression{batch.None, batch.Zstd}[rng.IntN(2)], randomBatch(rng), randomBatch(rng))
				m.check()
			}
			m.marked = func() error {
				m.check()
				switch rng.IntN(20) {
				case 0:
					return crash
				case 1:
					grow()
				}
				return nil
			}
			for range 16 {
				grow()
				if m.now += meta.Micros(rng.IntN(20)) * second; rng.IntN(3) == 0 {
					if err := m.compact(); !errors.Is(err, crash) {
						m.must(err)
					}
				}
			}
			m.marked = func() error { m.check(); return nil }
			for range 2 {
				m.now += 61 * second
				m.must(m.compact())
			}
			for _, r := range m.history[m.manifest.StartOffset:] {
				if want := r.Value != nil && !m.replaced(r, m.manifest.NextOffset); m.present[r.Offset] != want {
					t.Errorf("in the end offset %d is present: %t, want %t", r.Offset, m.present[r.Offset], want)
				}
			}
			if due := m.plan().Due; due != 0 {
				t.Errorf("a compacted shard is due again at %d, want never", due)
			}
		})
	}
}

// Rows: K5
func TestKeysThatDoNotFitTakeSeveralPasses(t *testing.T) {
	s := newShard(t, new(batch.Codec))
	s.put("a=1", "b=1", "c=1", "d=1", "a=2", "b=2", "c=2")
	s.now, s.keyBytes = s.now+11*second, 2*(keyOverhead+1)
	var clean []meta.Offset
	s.marked = func() error {
		clean = slices.Compact(append(clean, s.manifest.Compaction.Clean))
		return nil
	}
	s.must(s.compact())
	if want := []meta.Offset{2, 4, 6, 7}; !slices.Equal(clean, want) {
		t.Errorf("the passes ended at %v, want %v", clean, want)
	}
	s.want(3, 4, 5, 6)
}

// Rows: K5
func TestAJobIsDueWhenAboutHalfIsNew(t *testing.T) {
	s := newShard(t, new(batch.Codec))
	large := "=" + strings.Repeat("v", 10_000)
	due := func(want meta.Micros, what string) {
		if t.Helper(); s.plan().Due != want {
			t.Fatalf("%s: due at %d, want %d", what, s.plan().Due, want)
		}
	}
	s.put("a"+large, "b"+large, "c"+large, "d"+large)
	due(s.now+10*second+1, "the first records")
	s.now += 11 * second
	s.must(s.compact())
	due(0, "nothing new")
	s.put("a" + large)
	s.put("b" + large)
	due(0, "a third is new")
	s.now += second
	s.put("c"+large, "d"+large)
	due(s.now+10*second+1, "half is new")
	s.now += 5 * second
	s.put("a")
	s.now += 6 * second
	s.must(s.compact())
	s.want(4, 5, 6, 7, 8)
	due(s.now+4*second+1, "a record was too young for the last job")
	s.now += 5 * second
	s.must(s.compact())
	s.want(5, 6, 7, 8)
	due(s.now+60*second+1, "a null value")
}

// Rows: K4
func TestARecordOfATableStaysForTheRetryWindow(t *testing.T) {
	s := newShard(t, new(batch.Codec))
	s.archive(batch.None, []batch.Record{{Key: []byte("a"), Headers: []batch.Header{{Key: meta.RequestHeader, Value: []byte("id")}}}})
	s.put("a=2")
	s.now += 719 * second // The clock is 2 minutes ahead of the one that gave the append time.
	if err := s.compact(); !errors.Is(err, ErrRetryWindow) {
		t.Errorf("error = %v, want %v", err, ErrRetryWindow)
	}
	s.want(0, 1)
	s.now += 2 * second
	s.must(s.compact())
	s.want(1)
}

// Rows: K1
func TestAnOutputThatDoesNotVerifyReplacesNothing(t *testing.T) {
	s := newShard(t, new(batch.Codec))
	s.put("a=1", "a=2")
	s.now += 11 * second
	input := s.manifest.Segments[0]
	s.faults.Inject(fault.Fault{Op: fault.Get, Match: func(c fault.Call) bool { return c.Key != input.Key }, Times: -1, Corrupt: true})
	if err := s.compact(); !errors.Is(err, meta.ErrCorrupt) || len(s.store.GivenUp()) != 1 {
		t.Errorf("error = %v with %d objects given up, want corruption and 1", err, len(s.store.GivenUp()))
	}
	s.want(0, 1)

	p := &pass{Job: &Job{Store: s.store, Codec: s.codec}, seed: maphash.MakeSeed()}
	g, err := p.survey(t.Context(), &input, s.store.Entries(t.Context(), &input))
	s.must(err)
	s.must(p.verify(t.Context(), &input, g.survivors))
	if g.survivors.sum++; !errors.Is(p.verify(t.Context(), &input, g.survivors), meta.ErrCorrupt) {
		t.Error("a segment with other records than expected passed verification")
	}
}

// Rows: K1
func TestCreateTimesThatAreFarApartSurviveASplit(t *testing.T) {
	s := newShard(t, new(batch.Codec))
	v := []byte("v")
	s.archive(batch.None, []batch.Record{
		{Key: []byte("a"), Value: v}, {Key: []byte("b"), Value: v, Time: math.MinInt64}, {Key: []byte("a"), Value: v, Time: math.MaxInt64},
	})
	s.now += 11 * second
	s.must(s.compact())
	if diff := cmp.Diff(s.history[1:], s.read()); diff != "" {
		t.Errorf("the surviving records differ:\n%s", diff)
	}
}

// Rows: K2
func TestAFullListOfDeletesOnlyPostpones(t *testing.T) {
	var list []entry.Deletes
	for i := range 100 {
		list = withDeletes(list, entry.Deletes{Below: meta.Offset(i + 1), Since: meta.Micros(i + 1)})
		for _, d := range list {
			if d.Since < meta.Micros(d.Below) {
				t.Fatalf("the deletes below offset %d count from %d, want %d or later", d.Below, d.Since, d.Below)
			}
		}
	}
	if len(list) != entry.MaxDeletes || list[0].Since > 20 || list[len(list)-1].Below != 100 {
		t.Errorf("list = %v, want %d elements from at most 20 to 100", list, entry.MaxDeletes)
	}
}
