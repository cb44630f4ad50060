package etcdkv_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/internal/readscope"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestOnlyTheFirstReadOfAScopeAndOneAfterAWriteNeedAMajority(t *testing.T) {
	urls := free(t, 4)
	var stores [2]*etcdkv.Store
	var opening errgroup.Group
	for i := range stores {
		opt := options(t.TempDir())
		opt.Name, opt.Tick = fmt.Sprint("m", i), 100*time.Millisecond
		opt.Network = &etcdkv.Network{ListenClients: urls[i], ListenPeers: urls[2+i], Members: map[string]string{"m0": urls[2], "m1": urls[3]}}
		opening.Go(func() (err error) {
			stores[i], err = etcdkv.Open(t.Context(), opt)
			return err
		})
	}
	if err := opening.Wait(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(stores[0].Close(), stores[1].Close()) }()
	write := kvstore.Transaction{Then: []kvstore.Op{{Key: "k", Value: []byte("v")}}}
	if _, err := stores[1].Commit(t.Context(), write); err != nil {
		t.Fatal(err)
	}
	scope := readscope.New(t.Context())
	for _, when := range []string{"with", "without"} {
		if kv, _, _, err := stores[0].Get(scope, "k"); err != nil || string(kv.Value) != "v" {
			t.Fatalf("a read in the scope %s a majority = %q, %v, want the other member's write", when, kv.Value, err)
		}
		if err := stores[1].Close(); err != nil {
			t.Fatal(err)
		}
	}
	briefly := func(ctx context.Context) context.Context {
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}
	wantUnavailable := func(ctx context.Context, what string) {
		if _, _, _, err := stores[0].Get(briefly(ctx), "k"); !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("%s without a majority: error %v, want it unavailable", what, err)
		}
	}
	wantUnavailable(t.Context(), "a read outside the scope")
	wantUnavailable(catalog.Recent(t.Context()), "a recent read, later than its maximum age,")
	wantUnavailable(readscope.New(scope), "a read in a new scope")
	if _, err := stores[0].Commit(briefly(scope), write); err == nil {
		t.Fatal("a write succeeded without a majority")
	}
	wantUnavailable(scope, "a read after a write")
}
