package archive

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// world is an archiver without goroutines of its own. A test makes the scheduler's passes, and
// ends each round by answering its call of Lead.
type world struct {
	*Archiver
	t      *testing.T
	log    *fakeLog
	host   *fakeHost
	shards []*fakeShard
}

func newWorld(t *testing.T) *world {
	group := run.NewGroup(t.Context())
	t.Cleanup(func() { _ = group.Wait() })
	w := &world{t: t, log: &fakeLog{tails: map[wal.ShardNumber]int64{}}}
	w.host = &fakeHost{w: w}
	w.Archiver = New(Options{
		Host: w.host, Log: w.log, Group: group, Buffers: new(batch.Pool), Concurrency: 8, Hibernate: time.Hour,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
	})
	return w
}

// inWorld runs a test with a fake clock.
func inWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t)) })
}

// pass makes one pass of the scheduler and lets the rounds that it books begin.
func (w *world) pass() {
	scheduler{w.Archiver}.pass()
	synctest.Wait()
}

// woken reports whether the scheduler was woken since the last call.
func (w *world) woken() bool {
	select {
	case <-w.wake:
		return true
	default:
		return false
	}
}

var testConfig = catalog.StreamConfig{SegmentBytes: 1 << 20, SegmentAge: 10 * time.Minute}

// shard adds a shard that is led here and whose log is archived.
func (w *world) shard() *fakeShard {
	s := &fakeShard{w: w, number: wal.ShardNumber(len(w.shards) + 1), outcome: make(chan error)}
	s.replica.Serving, s.replica.ArchivedEnd = true, 1
	w.shards = append(w.shards, s)
	s.tracker.Init(w.Archiver, s)
	s.tracker.RoleChanged(&s.replica.Status)
	s.tracker.WatchIdle()
	return s
}

type fakeShard struct {
	Shard   // The tests reach no other method.
	w       *world
	number  wal.ShardNumber
	tracker Tracker
	replica Replica
	idle    bool
	segment int64 // replaces the segment size of testConfig

	afterRead func() // runs once, after the next call of Status has made its copy
	rounds    atomic.Int32
	outcome   chan error
}

func (s *fakeShard) ID() meta.ShardID {
	return meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: "app"}, Incarnation: 1, Shard: uint32(s.number)}
}

func (s *fakeShard) Status() Status {
	st := Status{View: s.replica.View, Number: s.number, Config: testConfig}
	st.Config.SegmentBytes = cmp.Or(s.segment, testConfig.SegmentBytes)
	if f := s.afterRead; f != nil {
		s.afterRead = nil
		f()
	}
	return st
}

func (s *fakeShard) Replica() Replica { return s.replica }
func (s *fakeShard) Idle() bool       { return s.idle }

func (s *fakeShard) Lead(ctx context.Context) error {
	s.rounds.Add(1)
	select {
	case err := <-s.outcome:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// endRound makes the running round end with an error from Lead.
func (s *fakeShard) endRound(err error) {
	s.outcome <- err
	synctest.Wait()
}

// append adds an uncommitted batch to the log.
func (s *fakeShard) append(bytes int64, level replica.Level) {
	v := &s.replica.View
	s.tracker.Stepped()
	v.Last, v.Next = v.Last+1, v.Next+1
	s.w.log.tails[s.number] += bytes
	s.tracker.Proposed(&replica.Propose{Kind: replica.ProposeBatch, Level: level}, v.Last-1, v.Last, v.Commit)
}

// commit commits the whole log.
func (s *fakeShard) commit() {
	v := &s.replica.View
	s.tracker.Stepped()
	s.tracker.Committed(v.Commit, v.Last)
	v.Commit, v.Committed = v.Last, v.Next
}

// write appends and commits a batch that no client waits to see archived.
func (s *fakeShard) write(bytes int64) {
	s.append(bytes, 0)
	s.commit()
}

func (s *fakeShard) wantRounds(when string, want int32) {
	s.w.t.Helper()
	if got := s.rounds.Load(); got != want {
		s.w.t.Fatalf("%s: %d rounds have begun, want %d", when, got, want)
	}
}

type fakeLog struct {
	Log      // The tests reach no other method.
	tails    map[wal.ShardNumber]int64
	pressure bool
	status   wal.Status
	taken    int64                    // of the room
	recent   map[wal.ShardNumber]bool // The other tails are at the start of the log.
}

func (l *fakeLog) Status() wal.Status                  { return l.status }
func (l *fakeLog) Room() (left, capacity, limit int64) { return 1<<30 - l.taken, 1 << 30, 1 << 30 }
func (l *fakeLog) Tail(n wal.ShardNumber) wal.Tail     { return wal.Tail{Bytes: l.tails[n]} }
func (l *fakeLog) Appended() int64                     { return 0 }
func (l *fakeLog) UnderPressure() bool                 { return l.pressure }
func (l *fakeLog) RefreshPressure(wal.Status) bool     { return l.pressure }
func (l *fakeLog) Reclaim()                            {}

func (l *fakeLog) Tails() (tails []wal.Tail) {
	for n, bytes := range l.tails {
		tail := wal.Tail{ID: meta.ShardID{Shard: uint32(n)}, Bytes: bytes}
		if !l.recent[n] {
			tail.Behind = 1 << 29
		}
		tails = append(tails, tail)
	}
	slices.SortFunc(tails, func(x, y wal.Tail) int { return cmp.Compare(y.Bytes, x.Bytes) })
	return tails
}

func (l *fakeLog) ReadOn(wal.ShardNumber, meta.LSN, int, *wal.Cursor) ([]entry.Entry, error) {
	return nil, wal.ErrNotLocal
}

type fakeHost struct {
	Host   // The tests reach no other method.
	w      *world
	purges atomic.Int32
}

func (h *fakeHost) Tracker(id meta.ShardID) *Tracker { return &h.w.shards[id.Shard-1].tracker }
func (h *fakeHost) Brokers() []catalog.BrokerRow     { return nil }
func (h *fakeHost) FollowersFull() bool              { return false }
func (h *fakeHost) PurgeSoon()                       { h.purges.Add(1) }

func (h *fakeHost) ReadStream(context.Context, meta.StreamName) (catalog.StreamRow, catalog.StreamConfig, error) {
	return catalog.StreamRow{}, testConfig, nil
}

func (*fakeShard) NextKeyExpiry(context.Context) (meta.Micros, error) { return 0, nil }

func (*fakeShard) Held() Held { return Held{From: meta.MaxOffset} }

func (*fakeShard) CompleteHolders(context.Context) error { return nil }

func (*fakeShard) PassGaps(context.Context, meta.Offset) error { return nil }

func (*fakeShard) FinishingFeeds() bool { return false }

func (*fakeShard) FeedBacklog(context.Context) ([]catalog.FeedBacklog, error) { return nil, nil }
