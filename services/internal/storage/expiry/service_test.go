package expiry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// world is a catalog whose calls are counted and can fail, and a clock that can be in doubt.
type world struct {
	kvstore.KV
	t       *testing.T
	catalog *catalog.Catalog

	reads, writes, deleted, purging atomic.Int64
	down, doubted                   atomic.Bool
	stepped                         atomic.Int64 // How far all clocks have been set forward.
	latency                         atomic.Int64 // Of each call to the catalog.
}

func (w *world) count(n *atomic.Int64) error {
	n.Add(1)
	time.Sleep(time.Duration(w.latency.Load()))
	if w.down.Load() {
		return meta.ErrUnavailable
	}
	return nil
}

func (w *world) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if err := w.count(&w.reads); err != nil {
		return kvstore.KeyValue{}, false, 0, err
	}
	return w.KV.Get(ctx, key)
}

func (w *world) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if err := w.count(&w.reads); err != nil {
		return kvstore.Page{}, err
	}
	return w.KV.Range(ctx, r)
}

func (w *world) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if err := w.count(&w.writes); err != nil {
		return kvstore.Result{}, err
	}
	return w.KV.Commit(ctx, t)
}

func (w *world) AppendTime([]meta.BrokerID) meta.Micros {
	return meta.MicrosOf(time.Now().Add(time.Duration(w.stepped.Load())))
}

func (w *world) NoteAging(meta.StreamName) {}
func (w *world) Lead() time.Duration       { return 0 }

func (w *world) TimeForAge(time.Duration) (meta.Micros, error) {
	if w.doubted.Load() {
		return 0, errors.New("the clock has jumped")
	}
	return w.AppendTime(nil), nil
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{KV: memkv.New(memkv.Options{}), t: t}
		_, err := catalog.Initialize(t.Context(), w, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: catalog.LatestLevel})
		if err == nil {
			w.catalog, err = catalog.Open(t.Context(), w, catalog.Options{})
		}
		if err == nil {
			_, err = w.catalog.Namespaces().Create(t.Context(), "n", catalog.NamespaceConfig{}, "")
		}
		if err != nil {
			t.Fatal(err)
		}
		test(t, w)
	})
}

func (w *world) broker(rank int) *Service {
	return New(Options{
		Catalog: w.catalog, Clock: w, Logger: slog.New(slog.DiscardHandler),
		Deleted: func(context.Context, catalog.Deleted, bool) { w.deleted.Add(1) }, Rank: func() int { return rank },
		Holder:  func(context.Context, *catalog.StreamRow) (catalog.Holder, error) { return catalog.Holder{}, nil },
		Purging: func() int { return int(w.purging.Load()) },
	})
}

func (w *world) running(rank int) *Service {
	s := w.broker(rank)
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Run(w.t.Context()) })
	w.t.Cleanup(wg.Wait)
	return s
}

func (w *world) create(name string, config catalog.StreamConfig) *catalog.StreamRow {
	w.t.Helper()
	row, _, err := w.catalog.Streams().Create(w.t.Context(), catalog.CreateStream{Name: meta.StreamName{Namespace: "n", Name: name}, Config: config})
	if err != nil {
		w.t.Fatal(err)
	}
	return &row
}

func (w *world) wantDeleted(after time.Duration, want int64) {
	w.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	if got := w.deleted.Load(); got != want {
		w.t.Fatalf("%d streams have expired, want %d", got, want)
	}
}

func in(d time.Duration) catalog.StreamConfig {
	return catalog.StreamConfig{ExpiresAt: meta.MicrosOf(time.Now().Add(d))}
}

func TestManyStreamsAreRenewedAtOnceUpToALimit(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s, rows := w.broker(0), make([]*catalog.StreamRow, 2*maxTurns)
		for i := range rows {
			rows[i] = w.create(fmt.Sprint("s", i), catalog.StreamConfig{TTL: time.Minute})
		}
		w.latency.Store(int64(catalogTimeout / 10))
		before, readsBefore := w.writes.Load(), w.reads.Load()
		var refused atomic.Int64
		var requests sync.WaitGroup
		for i := range 3 * len(rows) {
			requests.Go(func() {
				if row := rows[i/3]; errors.Join(s.Use(t.Context(), row), s.CheckAppend(row)) != nil {
					refused.Add(1)
				}
			})
		}
		synctest.Wait()
		if reads := w.reads.Load() - readsBefore; reads != maxTurns {
			t.Errorf("%d reads are in flight, want %d", reads, maxTurns)
		}
		requests.Wait()
		if writes := w.writes.Load() - before; refused.Load() != 0 || writes != int64(len(rows)) {
			t.Errorf("%d appends were refused after %d writes, want 0 after %d", refused.Load(), writes, len(rows))
		}
	})
}

func TestAUseOnAnyBrokerRenewsATTLAndACheckDoesNot(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const ttl = 100 * time.Second
		brokers, row := []*Service{w.broker(0), w.broker(1)}, w.create("s", catalog.StreamConfig{TTL: ttl})
		before := w.writes.Load()
		for i := range 300 {
			time.Sleep(time.Second)
			if err := errors.Join(brokers[i/100%2].Use(t.Context(), row), brokers[0].Check(t.Context(), row)); err != nil {
				t.Fatalf("after %d seconds of use: %v", i, err)
			}
		}
		if writes := w.writes.Load() - before; writes > 60 {
			t.Errorf("300 uses in 300 seconds made %d writes, want at most one in 5 seconds", writes)
		}
		time.Sleep(ttl)
		if err := brokers[1].Check(t.Context(), row); err != nil {
			t.Errorf("a TTL after the last use: %v, want the stream alive", err)
		}
		time.Sleep(ttl / 10)
		for _, s := range brokers {
			if err := s.Use(t.Context(), row); !errors.Is(err, meta.ErrDeleted) {
				t.Errorf("a use after the margin = %v, want the stream deleted", err)
			}
		}
		w.wantDeleted(0, 1)
	})
}

func TestRunDeletesUnusedStreamsAndIsIdleWithoutThem(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.running(1) // The first broker is down.
		w.running(2)
		w.create("plain", catalog.StreamConfig{})
		w.create("late", in(time.Hour))
		w.create("unused", catalog.StreamConfig{TTL: 10 * time.Minute})
		for i := range 3 * pageSize {
			w.create(fmt.Sprint("s", i), in(time.Minute))
		}
		w.wantDeleted(time.Minute-time.Second, 0)
		w.wantDeleted(10*time.Second, 3*pageSize)
		w.wantDeleted(8*time.Minute, 3*pageSize)
		w.wantDeleted(3*time.Minute, 3*pageSize+1)
		w.wantDeleted(time.Hour, 3*pageSize+2)
		before := w.reads.Load()
		if w.wantDeleted(24*time.Hour, 3*pageSize+2); w.reads.Load() != before {
			t.Errorf("%d reads of the catalog in a day without deadlines, want none", w.reads.Load()-before)
		}
	})
}

func TestNothingExpiresWhileTheClockIsInDoubt(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s, rows := w.running(0), []*catalog.StreamRow{w.create("a", in(time.Minute)), w.create("b", catalog.StreamConfig{TTL: time.Minute})}
		time.Sleep(10 * time.Second)
		w.doubted.Store(true)
		time.Sleep(time.Hour)
		for _, row := range rows {
			if err := s.Check(t.Context(), row); err != nil {
				t.Errorf("Check(%s) = %v, want the stream alive", row.Name, err)
			}
		}
		w.wantDeleted(0, 0)
		w.doubted.Store(false)
		w.wantDeleted(2*maxPause, 2)
	})
}

func TestAStreamInUseOutlivesAnOutageOfTheCatalog(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.running(0)
		user, row := w.running(1), w.create("s", catalog.StreamConfig{TTL: 10 * time.Second})
		for i := range 90 {
			w.down.Store(i >= 5 && i < 60)
			if err := user.Use(t.Context(), row); err != nil {
				t.Fatalf("use %d: %v", i, err)
			}
			w.wantDeleted(time.Second, 0)
		}
		w.wantDeleted(20*time.Second, 1)
	})
}

func TestAStreamInUseOutlivesAStopOfAllBrokers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		used, unused := w.create("used", catalog.StreamConfig{TTL: time.Hour}), w.create("unused", catalog.StreamConfig{TTL: time.Hour})
		stopped := w.broker(0)
		if err := errors.Join(stopped.Use(t.Context(), used), stopped.Use(t.Context(), unused)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Hour)
		restarted := w.running(0)
		w.wantDeleted(time.Minute, 0)
		if err := restarted.Use(t.Context(), used); err != nil {
			t.Fatalf("a use after the restart = %v, want the stream alive", err)
		}
		w.wantDeleted(maxHold, 1)
	})
}

// The clock guard accepts a small step at once, and a large one if the object store agrees.
func TestAStreamInUseOutlivesAStepOfAVerifiedClock(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.running(0)
		user, row := w.running(1), w.create("s", catalog.StreamConfig{TTL: 30 * time.Second})
		for i := range 10 {
			if err := user.Use(t.Context(), row); err != nil {
				t.Fatalf("use %d: %v", i, err)
			}
			w.wantDeleted(5*time.Second, 0)
			w.stepped.Add(int64(90 * time.Second))
			w.wantDeleted(time.Duration(i%2)*20*time.Second, 0)
		}
		w.wantDeleted(2*time.Minute, 1)
	})
}

func TestTheFirstRequestAfterAnOutageDeletesNoStreamThatIsUsedElsewhere(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		user, other, row := w.broker(0), w.running(1), w.create("s", catalog.StreamConfig{TTL: 10 * time.Second})
		for i := range 60 {
			w.down.Store(i >= 5)
			if err := user.Use(t.Context(), row); err != nil {
				t.Fatalf("use %d: %v", i, err)
			}
			time.Sleep(time.Second)
		}
		w.down.Store(false)
		if err := other.Check(t.Context(), row); err != nil {
			t.Errorf("a second after the last use: %v, want the stream alive", err)
		}
		w.wantDeleted(time.Minute, 1)
	})
}

func TestAUseDuringAnOutageIsRecordedLater(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const ttl = 24 * time.Hour
		s, row := w.running(0), w.create("s", catalog.StreamConfig{TTL: ttl})
		time.Sleep(ttl - time.Hour)
		w.down.Store(true)
		if err := errors.Join(s.Check(t.Context(), row), s.Use(t.Context(), row)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		w.down.Store(false)
		w.wantDeleted(ttl-time.Hour, 0)
		w.wantDeleted(5*time.Hour, 1)
	})
}

func TestAppendsGoOnDuringAnOutageOnlyWhileTheDeadlineIsATTLAhead(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const ttl = 100 * cacheTTL
		s, row := w.running(0), w.create("s", catalog.StreamConfig{TTL: ttl})
		admit := func(row *catalog.StreamRow) error { return errors.Join(s.Use(t.Context(), row), s.CheckAppend(row)) }
		for elapsed := time.Duration(0); elapsed < 2*margin(ttl); elapsed += cacheTTL / 2 {
			var want error
			if elapsed > margin(ttl) {
				want = meta.ErrUnavailable
			}
			if err := admit(row); !errors.Is(err, want) {
				t.Fatalf("an append %v after the last renewal = %v, want %v", elapsed, err, want)
			}
			w.down.Store(true)
			time.Sleep(cacheTTL / 2)
		}
		for _, config := range []catalog.StreamConfig{{}, in(time.Hour)} {
			if err := admit(&catalog.StreamRow{Config: config}); err != nil {
				t.Errorf("an append to a stream with the settings %+v: %v", config, err)
			}
		}
		w.down.Store(false)
		time.Sleep(2 * catalogPause)
		if err := admit(row); err != nil {
			t.Errorf("an append after the outage: %v", err)
		}
	})
}

func TestAnAppendIsAdmittedAtTheMomentWhenItsDeadlineWouldLeaveTheCache(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s, row := w.broker(0), w.create("s", catalog.StreamConfig{TTL: 100 * cacheTTL})
		for _, pause := range []time.Duration{cacheTTL - time.Millisecond, 2 * time.Millisecond} {
			if err := s.Use(t.Context(), row); err != nil {
				t.Fatal(err)
			}
			time.Sleep(pause)
		}
		if err := s.CheckAppend(row); err != nil {
			t.Errorf("an append just after a use, with a healthy catalog: %v", err)
		}
	})
}

func TestABacklogIsTakenOverWhenItStandsStillAndWaitsForPurges(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for i := range 500 {
			w.create(fmt.Sprint("s", i), in(time.Second))
		}
		time.Sleep(time.Minute)
		w.running(1)
		w.wantDeleted(stagger-time.Second, 0)
		w.purging.Store(maxPurging)
		w.wantDeleted(time.Minute, 0)
		w.purging.Store(0)
		w.wantDeleted(3*stagger, 500)
	})
}

func TestALongTTLStartsWithTheCreation(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s, before := w.running(0), w.writes.Load()
		row, _, err := w.catalog.Streams().Create(t.Context(), catalog.CreateStream{
			Name: meta.StreamName{Namespace: "n", Name: "s"}, Config: catalog.StreamConfig{TTL: time.Hour}, Deadline: s.FirstDeadline(time.Hour),
		})
		if err = errors.Join(err, s.Use(t.Context(), &row), s.CheckAppend(&row)); err != nil || w.writes.Load()-before != 1 {
			t.Fatalf("the creation and the first use took %d transactions, error %v; want one", w.writes.Load()-before, err)
		}
		w.wantDeleted(time.Hour, 0)
		w.wantDeleted(10*time.Minute, 1)
	})
}

func TestAWaitFromAnOldRevisionDoesNotWatchAllWritesSince(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.create("first", catalog.StreamConfig{}).Revision
		for i := range 300 {
			w.create(fmt.Sprint("s", i), catalog.StreamConfig{})
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := w.catalog.Deadlines().Await(ctx, old); err != nil {
			t.Errorf("the wait ended with %v, want the gap to count as a change", err)
		}
	})
}
