package etcdkv

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// putIfAbsent writes a key if another one is absent.
func putIfAbsent(put, absent string) kvstore.Transaction {
	return kvstore.Transaction{If: []kvstore.Compare{{Kind: kvstore.CompareMod, Key: absent}}, Then: []kvstore.Op{{Key: put}}}
}

// stalledBatcher returns a batcher over a set of keys. Its first commit hangs until the test ends.
func stalledBatcher(t *testing.T) (_ *batcher, keys map[string]bool) {
	var mu sync.Mutex
	var revision meta.Revision
	keys = map[string]bool{"present": true}
	b := &batcher{start: func(f func()) bool { go f(); return true }}
	b.commit = func(ctx context.Context, x kvstore.Transaction) (kvstore.Result, error) {
		if err := kvstore.CheckTransaction(x); err != nil {
			t.Errorf("invalid batch: %v", err)
		}
		if x.Then[0].Key == "hangs" {
			<-ctx.Done()
			return kvstore.Result{}, meta.ErrUnknown
		}
		mu.Lock()
		defer mu.Unlock()
		for _, c := range x.If {
			if keys[c.Key] {
				return kvstore.Result{Found: map[string]kvstore.KeyValue{c.Key: {Key: c.Key, Mod: 1}}}, nil
			}
		}
		for _, op := range x.Then {
			keys[op.Key] = true
		}
		revision++
		return kvstore.Result{Applied: true, Revision: revision}, nil
	}
	go func() { _, _ = b.do(t.Context(), putIfAbsent("hangs", "hangs")) }()
	synctest.Wait()
	return b, keys
}

func TestBatchedTransactionsHaveTheOutcomesOfSomeOrder(t *testing.T) {
	var many []kvstore.Transaction
	for i := range 2 * batchSize {
		many = append(many, putIfAbsent(fmt.Sprint(i), "common"))
	}
	for name, test := range map[string]struct {
		list               []kvstore.Transaction
		applied, revisions int
	}{
		"independent":   {many, 2 * batchSize, 2},
		"the same key":  {[]kvstore.Transaction{putIfAbsent("a", "a"), putIfAbsent("a", "a")}, 1, 1},
		"write skew":    {[]kvstore.Transaction{putIfAbsent("a", "b"), putIfAbsent("b", "a")}, 1, 1},
		"blind writes":  {[]kvstore.Transaction{putIfAbsent("a", "b"), putIfAbsent("a", "c")}, 2, 2},
		"one is denied": {[]kvstore.Transaction{putIfAbsent("a", "a"), putIfAbsent("b", "present"), putIfAbsent("c", "c")}, 2, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, _ := stalledBatcher(t)
			results := make(chan kvstore.Result)
			for _, x := range test.list {
				go func() {
					r, err := b.do(t.Context(), x)
					if err != nil {
						t.Errorf("%s: %v", name, err)
					}
					results <- r
				}()
			}
			applied, revisions := 0, map[meta.Revision]bool{}
			for range test.list {
				if r := <-results; r.Applied {
					applied, revisions[r.Revision] = applied+1, true
				}
			}
			if applied != test.applied || len(revisions) != test.revisions {
				t.Errorf("%s: %d applied at %d revisions, want %d at %d", name, applied, len(revisions), test.applied, test.revisions)
			}
		})
	}
}

func TestATransactionThatGivesUpIsUnknownOnlyIfItWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, keys := stalledBatcher(t)
		var callers sync.WaitGroup
		try := func(key string, patience time.Duration, want error) {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				if _, err := b.do(ctx, putIfAbsent(key, key)); !errors.Is(err, want) || ctx.Err() == nil {
					t.Errorf("%s: got %v, want %v at its deadline", key, err, want)
				}
			})
			synctest.Wait()
		}
		try("withdrawn", batchWait/2, meta.ErrUnavailable)
		try("hangs", time.Second, meta.ErrUnknown)
		try("patient", time.Minute, meta.ErrUnknown)
		callers.Wait()
		if keys["withdrawn"] {
			t.Error("a withdrawn transaction was applied")
		}
	})
}
