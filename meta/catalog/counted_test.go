package catalog_test

import (
	"context"
	"errors"
	"fmt"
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

// slowCommits counts commits, each of which takes a simulated millisecond.
type slowCommits struct {
	kvstore.KV
	commits   atomic.Int64
	loseEvery int64 // The answers of these commits are lost.
}

func (s *slowCommits) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	n := s.commits.Add(1)
	time.Sleep(time.Millisecond)
	r, err := s.KV.Commit(ctx, t)
	if s.loseEvery > 0 && n%s.loseEvery == 0 {
		return kvstore.Result{}, meta.Errorf(meta.ErrUnknown, "the answer was lost")
	}
	return r, err
}

// createMany makes 1,000 creations from 50 callers, and counts those that have created a stream.
func createMany(t *testing.T, catalogs []*catalog.Catalog, nameOf func(i int) string) uint64 {
	var created atomic.Uint64
	var callers sync.WaitGroup
	for caller := range 50 {
		callers.Go(func() {
			for i := caller; i < 1000; i += 50 {
				want := catalog.CreateStream{Name: name(nameOf(i)), Journaled: i%2 == 0}
				_, isNew, err := catalogs[caller%len(catalogs)].Streams().Create(t.Context(), want)
				if _, full := errors.AsType[*catalog.QuotaExceeded](err); err != nil && !full && !errors.Is(err, meta.ErrExists) {
					t.Errorf("creating %s: %v", want.Name, err)
				}
				if isNew {
					created.Add(1)
				}
			}
		})
	}
	callers.Wait()
	return created.Load()
}

func TestCreationsUnderAQuotaShareCommits(t *testing.T) {
	distinct := func(i int) string { return fmt.Sprint("s", i) }
	for title, test := range map[string]struct {
		processes   int
		limit       uint64
		nameOf      func(int) string
		loseEvery   int64
		want        uint64
		mostCommits int64
	}{
		"below the limit":  {1, 5000, distinct, 0, 1000, 100},
		"up to the limit":  {1, 333, distinct, 0, 333, 100},
		"each name twice":  {1, 5000, func(i int) string { return distinct(i / 2) }, 0, 500, 200},
		"three processes":  {3, 777, distinct, 0, 777, 500},
		"answers are lost": {1, 777, distinct, 3, 777, 300},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				kv := &slowCommits{KV: memkv.New(memkv.Options{})}
				options := catalog.Options{Retry: time.Minute}
				catalogs := []*catalog.Catalog{setUp(t, kv, options)}
				limitStreams(t, catalogs[0], test.limit)
				for len(catalogs) < test.processes {
					c, err := catalog.Open(t.Context(), kv, options)
					if err != nil {
						t.Fatal(err)
					}
					catalogs = append(catalogs, c)
				}
				kv.commits.Store(0)
				kv.loseEvery = test.loseEvery
				created := createMany(t, catalogs, test.nameOf)
				if stored, err := countStreams(t.Context(), catalogs[0], "logs"); created != test.want || stored != test.want || err != nil {
					t.Errorf("%d streams were created and %d are stored (error %v), want %d", created, stored, err, test.want)
				}
				if n := kv.commits.Load(); n > test.mostCommits {
					t.Errorf("the creations took %d commits, want at most %d", n, test.mostCommits)
				}
				t.Logf("%d commits", kv.commits.Load())
			})
		})
	}
}

func TestCreationThatGivesUpDoesNotFailOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := setUp(t, &slowCommits{KV: memkv.New(memkv.Options{})}, catalog.Options{})
		limitStreams(t, c, 1000)
		var callers sync.WaitGroup
		for i := range 200 {
			callers.Go(func() {
				patience := time.Minute
				if i%2 == 0 {
					patience = time.Duration(i) * 20 * time.Microsecond
				}
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				n := name(fmt.Sprint("s", i))
				_, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: n})
				if err != nil && patience == time.Minute {
					t.Errorf("creating %s: %v", n, err)
				}
				time.Sleep(time.Second)
				if _, absent := c.Stream(t.Context(), n); (absent == nil) != (err == nil) && !errors.Is(err, meta.ErrUnknown) {
					t.Errorf("creating %s returned %v, and reading it %v", n, err, absent)
				}
			})
		}
		callers.Wait()
	})
}
