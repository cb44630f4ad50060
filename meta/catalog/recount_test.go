package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// manyStreams is more than a request counts.
const manyStreams = kvstore.MaxPage + 500

type requestKey struct{}

// scannedRows counts the rows that ranges return. A page of the streams takes a simulated second in the background.
type scannedRows struct {
	kvstore.KV
	inRequests, inBackground atomic.Int64
	full                     atomic.Bool // It refuses new rows, except from the reserve.
}

func (s *scannedRows) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	page, err := s.KV.Range(ctx, r)
	if ctx.Value(requestKey{}) != nil {
		s.inRequests.Add(int64(len(page.Items)))
		return page, err
	}
	s.inBackground.Add(int64(len(page.Items)))
	if strings.HasPrefix(r.Prefix, "streams/") && len(page.Items) > 0 {
		time.Sleep(time.Second)
	}
	return page, err
}

func (s *scannedRows) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if s.full.Load() && !t.Essential && t.Reserve == 0 {
		return kvstore.Result{}, meta.Errorf(meta.ErrExhausted, "the catalog is full")
	}
	return s.KV.Commit(ctx, t)
}

// largeNamespace has manyStreams streams, which are named s0, s1 and so on.
type largeNamespace struct {
	*testing.T
	ctx     context.Context
	kv      *scannedRows
	c       *catalog.Catalog
	created atomic.Int64
}

func inLargeNamespace(t *testing.T, test func(*largeNamespace)) {
	synctest.Test(t, func(t *testing.T) {
		n := &largeNamespace{T: t, ctx: context.WithValue(t.Context(), requestKey{}, true), kv: &scannedRows{KV: memkv.New(memkv.Options{})}}
		_, err := catalog.Initialize(n.ctx, n.kv, latestCluster())
		n.must(err)
		n.c = n.open()
		_, err = n.c.Namespaces().Create(n.ctx, "logs", catalog.NamespaceConfig{}, "")
		n.must(err)
		for range manyStreams {
			n.must(n.create(n.c))
		}
		test(n)
		n.await()
	})
}

func (n *largeNamespace) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *largeNamespace) open() *catalog.Catalog {
	return reopen(n.T, n.kv, catalog.Options{})
}

// await lets a recount finish.
func (n *largeNamespace) await() { time.Sleep(10 * time.Second) }

func (n *largeNamespace) create(c *catalog.Catalog) error {
	_, _, err := c.Streams().Create(n.ctx, catalog.CreateStream{Name: name(fmt.Sprint("s", n.created.Add(1)-1))})
	return err
}

func (n *largeNamespace) remove(from, to int) {
	for i := from; i < to; i++ {
		_, err := n.c.Streams().Delete(n.ctx, name(fmt.Sprint("s", i)), 0)
		n.must(err)
	}
}

func (n *largeNamespace) limit(streams uint64) {
	_, err := n.c.Quotas().Update(n.ctx, "logs", func(q *catalog.Quota) { q.Streams = streams })
	n.must(err)
}

// fill creates streams until the quota refuses one, and returns their number.
func (n *largeNamespace) fill(c *catalog.Catalog) (created int) {
	for throttled := 0; throttled < 100; {
		err := n.create(c)
		if _, exceeded := errors.AsType[*catalog.QuotaExceeded](err); exceeded {
			return created
		}
		if err == nil {
			created++
			continue
		}
		if _, ok := errors.AsType[*meta.Throttled](err); !ok {
			n.Errorf("creating a stream: %v", err)
			return created
		}
		throttled++
		time.Sleep(time.Second)
	}
	n.Error("creations are still throttled after 100 attempts")
	return created
}

func TestRefusedCreationsCountNoLargeNamespace(t *testing.T) {
	inLargeNamespace(t, func(n *largeNamespace) {
		n.limit(manyStreams + 5)
		if got := n.fill(n.c); got != 5 {
			n.Fatalf("created %d streams, want the 5 that the quota allows", got)
		}
		if got := n.kv.inRequests.Load(); got > kvstore.MaxPage+100 {
			n.Errorf("requests read %d rows for the first count, want one page", got)
		}
		n.kv.inRequests.Store(0)
		n.kv.inBackground.Store(0)
		for range 20 {
			n.fill(n.c)
		}
		n.remove(0, 2)
		if got := n.fill(n.c); got != 2 {
			n.Errorf("created %d streams after 2 deletes, want 2", got)
		}
		n.limit(manyStreams + 8)
		if got := n.fill(n.c); got != 3 {
			n.Errorf("created %d streams after the quota was raised by 3, want 3", got)
		}
		if got := n.kv.inRequests.Load() + n.kv.inBackground.Load(); got > 100 {
			n.Errorf("refusals, deletes and a new limit read %d rows, want at most 100", got)
		}
	})
}

func TestRivalRecountsKeepALimitExact(t *testing.T) {
	inLargeNamespace(t, func(n *largeNamespace) {
		const limit = manyStreams + 2000
		n.limit(limit)
		_ = n.create(n.c) // It is throttled, and starts the first count.
		n.await()
		n.remove(0, 300) // The count is far from the limit, so it stays 300 too high.
		var creators sync.WaitGroup
		for range 2 { // Both begin a recount before the limit, and create streams during it.
			c := n.open()
			creators.Go(func() {
				for range 100 {
					if err := n.create(c); err != nil {
						n.Errorf("creating a stream below the limit: %v", err)
					}
				}
			})
		}
		creators.Wait()
		n.await()
		n.kv.inBackground.Store(0)
		for range 2100 {
			n.must(n.create(n.c))
		}
		if extra := n.fill(n.c); extra != 0 {
			n.Errorf("created %d streams beyond the limit", extra)
		}
		if got, err := countStreams(n.ctx, n.c, "logs"); err != nil || got != limit {
			n.Errorf("the namespace has %d streams (error %v), want %d", got, err, limit)
		}
	})
}

func TestUsageOfALargeNamespace(t *testing.T) {
	inLargeNamespace(t, func(n *largeNamespace) {
		n.remove(0, 40)
		n.remove(9950, 10_000) // These names sort into the second page.
		for _, again := range []string{"s7", "s9990"} {
			create(n.T, n.c, again)
		}
		_, err := n.c.Quotas().RecentUsage(n.ctx, "logs")
		if _, ok := errors.AsType[*meta.Throttled](err); !ok {
			n.Fatalf("error before the first count = %v, want a throttle", err)
		}
		n.await()
		n.kv.inRequests.Store(0)
		u, err := n.c.Quotas().RecentUsage(n.ctx, "logs")
		if err != nil || u.Streams != manyStreams-88 || u.Shards != u.Streams || u.Names != manyStreams {
			n.Errorf("usage = %+v (error %v), want %d streams and %d names", u, err, manyStreams-88, manyStreams)
		}
		if got := n.kv.inRequests.Load(); got != 0 {
			n.Errorf("the request read %d rows, want 0", got)
		}
	})
}

func TestCreationInAFullCatalogWaitsForNoScan(t *testing.T) {
	inLargeNamespace(t, func(n *largeNamespace) {
		_, err := n.c.Namespaces().Create(n.ctx, "small", catalog.NamespaceConfig{}, "")
		n.must(err)
		n.kv.full.Store(true)
		n.kv.inRequests.Store(0)
		want := catalog.CreateStream{Name: meta.StreamName{Namespace: "small", Name: "a"}}
		if _, _, err := n.c.Streams().Create(n.ctx, want); !errors.Is(err, meta.ErrExhausted) {
			n.Errorf("error before the shares are known = %v, want a full catalog", err)
		}
		n.await()
		_, _, err = n.c.Streams().Create(n.ctx, want)
		n.must(err)
		if got := n.kv.inRequests.Load(); got > 100 {
			n.Errorf("the creations read %d rows, want at most 100", got)
		}
	})
}

func TestPurgeReadsOnlyTheNotesOfItsOwnQueues(t *testing.T) {
	ctx, kv := context.WithValue(t.Context(), requestKey{}, true), &scannedRows{KV: memkv.New(memkv.Options{})}
	if _, err := catalog.Initialize(ctx, kv, latestCluster()); err != nil {
		t.Fatal(err)
	}
	c := reopen(t, kv, catalog.Options{})
	notes := make([]catalog.Purge, 1000)
	for i := range notes {
		notes[i] = catalog.Purge{Stream: meta.InternalStream(meta.InternalPrefixOf(name(fmt.Sprint("s", i))) + "queue"), Incarnation: 1}
	}
	if err := c.PackPurges().Add(ctx, notes); err != nil {
		t.Fatal(err)
	}
	if err := c.Purges().MakeWhole(ctx, name("s7")); err != nil {
		t.Fatal(err)
	}
	if got := kv.inRequests.Load(); got > 100 {
		t.Errorf("the purge read %d rows, want at most 100", got)
	}
	all, err := catalogtest.PackPurges(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	for _, note := range all {
		if want := note.Stream == notes[7].Stream; note.Whole != want {
			t.Errorf("the note of %s overrides snapshots: %t, want %t", note.Stream, note.Whole, want)
		}
	}
}

func TestRecountRaisesASmallCount(t *testing.T) {
	inLargeNamespace(t, func(n *largeNamespace) {
		_, err := n.c.Quotas().Update(n.ctx, "logs", func(q *catalog.Quota) { q.Queues = 1 })
		n.must(err)
		attach := func(source int, owner string) error {
			stream := meta.DeadLetterStream(name(fmt.Sprint("s", source)), 1, "group")
			_, _, err := n.c.Streams().Create(n.ctx, catalog.CreateStream{Name: stream, Shards: 1, Owner: owner})
			return err
		}
		n.must(attach(0, "logs"))
		for source := 1; source < manyStreams; source++ {
			n.must(attach(source, "")) // Like the internal streams of transactions, these do not raise the count.
		}
		_ = attach(manyStreams, "logs") // It is throttled, and starts a recount.
		n.await()
		err = attach(manyStreams, "logs")
		if _, exceeded := errors.AsType[*catalog.QuotaExceeded](err); !exceeded {
			n.Errorf("error after the recount = %v, want an exceeded quota", err)
		}
	})
}

func TestRefusalFollowsARecountAfterManyDeletes(t *testing.T) {
	inLargeNamespace(t, func(n *largeNamespace) {
		const added, deleted = 2000, kvstore.MaxOps + 200 // Only the first MaxOps deletes lower the count.
		n.limit(manyStreams + added)
		if got := n.fill(n.c); got != added {
			n.Fatalf("created %d streams, want the %d that the quota allows", got, added)
		}
		time.Sleep(time.Hour)
		n.fill(n.c) // The count is recent after this.
		n.remove(0, deleted)
		time.Sleep(time.Minute)
		if got := n.fill(n.c); got != deleted {
			n.Errorf("created %d streams after %d deletes, want as many", got, deleted)
		}
		n.kv.inBackground.Store(0)
		time.Sleep(time.Minute)
		n.fill(n.c)
		if got := n.kv.inBackground.Load(); got > 100 {
			n.Errorf("a later refusal read %d rows, want at most 100", got)
		}
	})
}
