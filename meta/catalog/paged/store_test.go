package paged_test

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/kvstore/kvtest"
	"github.com/varve-io/varve/meta/memkv"
)

// testFolders has a folder of each kind that the catalog has.
func testFolders() []paged.Folder {
	isServed := func(value []byte) bool { return bytes.Contains(value, []byte(`"state":"served"`)) }
	return []paged.Folder{
		{Prefix: "deadlines/", ByTime: true},
		{Prefix: "streams/", KeepsCreated: true, SlowsDeletes: true},
		{Prefix: "shards/", Pins: isServed},
	}
}

// inFolder moves the keys of the conformance suite into a paged folder. Leases and transactions of the largest size are
// not possible there, so their keys go to a plain one.
type inFolder struct{ kvstore.KV }

func inward(key string) string {
	if strings.HasPrefix(key, "l/") || strings.HasPrefix(key, "big/") {
		return "outside/" + key
	}
	return "streams/" + key
}

func outward(kv kvstore.KeyValue) kvstore.KeyValue {
	kv.Key = kv.Key[min(len("streams/"), len(kv.Key)):]
	return kv
}

func (f inFolder) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	kv, found, at, err := f.KV.Get(ctx, inward(key))
	return outward(kv), found, at, err
}

func (f inFolder) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	r.Prefix = inward(r.Prefix)
	if r.After != "" {
		r.After = inward(r.After)
	}
	page, err := f.KV.Range(ctx, r)
	for i, kv := range page.Items {
		page.Items[i] = outward(kv)
	}
	return page, err
}

func (f inFolder) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	t.If, t.Then = slices.Clone(t.If), slices.Clone(t.Then)
	for i := range t.If {
		t.If[i].Key = inward(t.If[i].Key)
	}
	for i, op := range t.Then {
		if op.Key != "" {
			t.Then[i].Key = inward(op.Key)
		}
	}
	r, err := f.KV.Commit(ctx, t)
	found := map[string]kvstore.KeyValue{}
	for _, kv := range r.Found {
		found[outward(kv).Key] = outward(kv)
	}
	r.Found = found
	return r, err
}

type folderWatch struct {
	kvstore.Watch
	changes chan kvstore.Changes
	closed  context.CancelFunc
}

func (w folderWatch) C() <-chan kvstore.Changes { return w.changes }

func (w folderWatch) Close() {
	w.closed()
	w.Watch.Close()
}

func (f inFolder) Watch(ctx context.Context, prefix string, from meta.Revision) kvstore.Watch {
	open, closed := context.WithCancel(context.Background())
	w := folderWatch{f.KV.Watch(ctx, inward(prefix), from), make(chan kvstore.Changes), closed}
	go func() {
		defer close(w.changes)
		for changes := range w.Watch.C() {
			for i, e := range changes.Events {
				changes.Events[i].KV = outward(e.KV)
			}
			select {
			case w.changes <- changes:
			case <-open.Done():
			}
		}
	}()
	return w
}

func TestAPagedFolderConformsToThePort(t *testing.T) {
	kvtest.Run(t, func(t *testing.T) kvtest.Harness {
		var elapsed atomic.Int64
		kv := memkv.New(memkv.Options{Now: func() time.Time { return time.Unix(1, elapsed.Load()) }})
		t.Cleanup(func() { _ = kv.Close() })
		store := paged.New(kv, testFolders())
		if err := paged.NewPager(store, paged.PagerOptions{}).Round(t.Context()); err != nil { // It enables the pages.
			t.Fatal(err)
		}
		lapse := func(d time.Duration) {
			elapsed.Add(int64(d))
			kv.Expire()
		}
		return kvtest.Harness{KV: inFolder{store}, Compact: kv.Compact, Lapse: lapse}
	})
}
