package catalog_test

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
)

func limitStreams(t *testing.T, c *catalog.Catalog, n uint64) {
	t.Helper()
	if _, err := c.Quotas().Update(t.Context(), "logs", func(q *catalog.Quota) { q.Streams = n }); err != nil {
		t.Fatal(err)
	}
}

func TestStreamQuotaIsExact(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		c := setUp(t, kv, catalog.Options{Retry: time.Minute})
		fill := func(prefix string, want uint64) {
			t.Helper()
			var creators sync.WaitGroup
			for i := range 12 {
				creators.Go(func() {
					_, _, err := c.Streams().Create(t.Context(), catalog.CreateStream{Name: name(fmt.Sprint(prefix, i))})
					if _, full := errors.AsType[*catalog.QuotaExceeded](err); err != nil && !full {
						t.Errorf("error = %v, want none or the quota", err)
					}
				})
			}
			creators.Wait()
			if got, err := countStreams(t.Context(), c, "logs"); got != want || err != nil {
				t.Fatalf("%d streams (%v), want %d", got, err, want)
			}
		}
		create(t, c, "before")
		limitStreams(t, c, 5)
		fill("a", 5)
		remove(t, c, "before")
		fill("b", 5)
		limitStreams(t, c, 0)
		create(t, c, "unlimited")
		limitStreams(t, c, 8)
		fill("c", 8)
	})
}

func TestQuotaOutlivesItsNamespace(t *testing.T) {
	ctx := t.Context()
	c := setUp(t, memkv.New(memkv.Options{}), catalog.Options{})
	limitStreams(t, c, 1)
	if err := c.Namespaces().Delete(ctx, "logs"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Namespaces().Create(ctx, "logs", catalog.NamespaceConfig{}, ""); err != nil {
		t.Fatal(err)
	}
	create(t, c, "a")
	if _, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: name("b")}); !errors.Is(err, meta.ErrExhausted) {
		t.Errorf("error = %v, want the quota of the earlier namespace", err)
	}
}

func TestQuotaFormat(t *testing.T) {
	e := catalog.Export{Cluster: clusterRow, Quotas: []catalog.QuotaRow{{
		Namespace: "logs", Quota: catalog.Quota{Streams: 1, StoredBytes: 2, Connections: 3, BytesIn: 4, BytesOut: 5, Requests: 6, Creations: 7},
	}}}
	e.Cluster.Level = 2
	got, err := catalog.DecodeExport(golden.File(t, 2, "export-quota.hex", e.Encode()))
	if err != nil || !reflect.DeepEqual(got.Quotas, e.Quotas) {
		t.Errorf("decoded quotas = %v (%v), want %v", got.Quotas, err, e.Quotas)
	}
}

func TestQuotasOnShardsAndNames(t *testing.T) {
	ctx, c := t.Context(), setUp(t, memkv.New(memkv.Options{}), catalog.Options{})
	step := func(what string, refused bool, err error) {
		t.Helper()
		if _, exceeded := errors.AsType[*catalog.QuotaExceeded](err); exceeded != refused || !exceeded && err != nil {
			t.Fatalf("%s: error = %v, want a refusal: %t", what, err, refused)
		}
	}
	create := func(stream string, shards uint32) error {
		_, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: name(stream), Shards: shards})
		return err
	}
	_, err := c.Quotas().Update(ctx, "logs", func(q *catalog.Quota) { q.Shards, q.Names = 5, 2 })
	step("setting the quota", false, err)
	step("three shards", false, create("a", 3))
	step("six shards", true, create("b", 3))
	step("five shards", false, create("b", 2))
	_, err = c.Streams().Grow(ctx, catalog.GrowStream{Name: name("b"), Shards: 3})
	step("growth to six", true, err)
	_, err = c.Streams().Delete(ctx, name("a"), 0)
	step("a delete", false, err)
	step("a third name", true, create("c", 1))
	step("a deleted name", false, create("a", 1))
	if u, err := c.Quotas().RecentUsage(ctx, "logs"); err != nil || u.Streams != 2 || u.Shards != 3 || u.Names != 2 {
		t.Errorf("usage = %+v (error %v), want 2 streams, 3 shards and 2 names", u, err)
	}
}
