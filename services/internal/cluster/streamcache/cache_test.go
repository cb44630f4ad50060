package streamcache

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

var app = meta.StreamName{Namespace: "logs", Name: "app"}

// fixture is a cache over an empty catalog. It counts the streams that the cache loads.
type fixture struct {
	*Cache
	t       *testing.T
	catalog *catalog.Catalog
	kv      *hookedKV
	loads   int
}

// hookedKV calls afterGet between a read and its answer.
type hookedKV struct {
	kvstore.KV
	afterGet func()
}

func (kv *hookedKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	defer kv.afterGet()
	return kv.KV.Get(ctx, key)
}

func newFixture(t *testing.T, o Options) *fixture {
	t.Helper()
	f := &fixture{t: t, kv: &hookedKV{memkv.New(memkv.Options{}), func() {}}}
	f.must(catalog.Initialize(t.Context(), f.kv, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: catalog.Level}))
	var err error
	if f.catalog, err = catalog.Open(t.Context(), f.kv, catalog.Options{}); err != nil {
		t.Fatal(err)
	}
	o.Catalog, o.Loaded = f.catalog, func(*Stream) { f.loads++ }
	f.Cache = New(o)
	return f
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) create(config catalog.StreamConfig) meta.Incarnation {
	f.t.Helper()
	row, err := f.Create(f.t.Context(), catalog.CreateStream{Name: app, Config: config})
	f.must(row, err)
	f.Forget(app) // As on a broker that has not created the stream.
	return row.Incarnation
}

func (f *fixture) get(incarnation meta.Incarnation) Stream {
	f.t.Helper()
	s, err := f.Get(f.t.Context(), app, incarnation)
	f.must(s, err)
	return s
}

func TestAChangedRowIsReadAgain(t *testing.T) {
	for name, invalidate := range map[string]func(*fixture){
		"after five seconds": func(*fixture) { time.Sleep(time.Second) },
		"after Forget":       func(f *fixture) { f.Forget(app) },
		"after Clear":        func(f *fixture) { f.Clear() },
		"after its growth":   func(f *fixture) { f.Grown(app) },
		"after any growth":   func(f *fixture) { f.Grown(meta.StreamName{}) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, Options{AutoCreate: true})
			f.get(f.create(catalog.StreamConfig{RetentionRecords: 1}))
			f.must(f.catalog.Streams().Update(t.Context(), app, catalog.StreamConfig{RetentionRecords: 2}, 0))
			time.Sleep(4 * time.Second)
			f.Grown(meta.StreamName{Namespace: "logs", Name: "other"})
			if got := f.get(0).Effective.RetentionRecords; got != 1 {
				t.Errorf("retention after four seconds = %d, want the cached 1", got)
			}
			invalidate(f)
			for range 2 {
				if got := f.get(0).Effective.RetentionRecords; got != 2 || f.loads != 2 {
					t.Errorf("%s: retention = %d with %d loads, want 2 with 2", name, got, f.loads)
				}
			}
		})
	}
}

func TestARowThatWasReadDuringAGrowthIsNotServedAgain(t *testing.T) {
	f := newFixture(t, Options{AutoCreate: true})
	f.create(catalog.StreamConfig{})
	f.kv.afterGet = sync.OnceFunc(func() { f.Grown(app) })
	first, second := f.get(0), f.get(0)
	if a, b := f.MayHaveGrown(&first), f.MayHaveGrown(&second); !a || b {
		t.Errorf("MayHaveGrown = %t for the first row and %t for the second, want true and false", a, b)
	}
}

func TestANewStreamIsCachedByItsCreation(t *testing.T) {
	f := newFixture(t, Options{AutoCreate: true})
	f.must(f.Create(t.Context(), catalog.CreateStream{Name: app}))
	s := f.get(0)
	if f.loads != 0 {
		t.Errorf("loads after the creation = %d, want 0", f.loads)
	}
	shard, err := f.catalog.Shard(t.Context(), s.Shard(0))
	f.must(shard, err)
	if s.FirstLineage != shard.Lineage {
		t.Errorf("first lineage = %d, want %d", s.FirstLineage, shard.Lineage)
	}
}

func TestAStreamThatChangedDuringItsCreationIsReadAgain(t *testing.T) {
	f := newFixture(t, Options{})
	f.must(f.catalog.Namespaces().Create(t.Context(), app.Namespace, catalog.NamespaceConfig{}, ""))
	f.kv.afterGet = sync.OnceFunc(func() { f.Grown(app) })
	f.must(f.Create(t.Context(), catalog.CreateStream{Name: app}))
	f.get(0)
	if f.loads != 1 {
		t.Errorf("loads after the creation = %d, want 1", f.loads)
	}
}

func TestAStreamThatWasDeletedDuringItsCreationIsNotCached(t *testing.T) {
	f := newFixture(t, Options{})
	f.must(f.catalog.Namespaces().Create(t.Context(), app.Namespace, catalog.NamespaceConfig{}, ""))
	f.kv.afterGet = sync.OnceFunc(func() { f.Changed(catalog.RowChange{Name: app, Revision: 1 << 40}) })
	f.must(f.Create(t.Context(), catalog.CreateStream{Name: app}))
	if f.Shared(app, 0) != nil {
		t.Error("the stream is in the cache after the watch has reported its delete, want it to be read again")
	}
}

func TestACallerNeverGetsAnotherIncarnation(t *testing.T) {
	f := newFixture(t, Options{AutoCreate: true})
	old := f.create(catalog.StreamConfig{})
	f.get(old)
	f.must(f.catalog.Streams().Delete(t.Context(), app, old))
	current := f.create(catalog.StreamConfig{})
	if got := f.get(current).Incarnation; got != current {
		t.Errorf("incarnation = %d, want %d", got, current)
	}
	if _, err := f.Get(t.Context(), app, old); !errors.Is(err, meta.ErrDeleted) {
		t.Errorf("the deleted incarnation: error = %v, want ErrDeleted", err)
	}
}

func TestAFailedLoadDropsTheCachedRow(t *testing.T) {
	f := newFixture(t, Options{AutoCreate: true})
	f.get(f.create(catalog.StreamConfig{}))
	f.must(f.catalog.Streams().Delete(t.Context(), app, 0))
	_, loadErr := f.Load(t.Context(), app)
	_, getErr := f.Get(t.Context(), app, 0)
	if !errors.Is(loadErr, meta.ErrNotFound) || !errors.Is(getErr, meta.ErrNotFound) {
		t.Errorf("Load: %v, then Get: %v; want ErrNotFound from both", loadErr, getErr)
	}
}

func TestSettingsComeFromTheStreamThenItsNamespaceThenTheServer(t *testing.T) {
	f := newFixture(t, Options{Defaults: catalog.StreamConfig{RetentionRecords: 1, ProducersMax: 1, SegmentAge: time.Hour}})
	namespace := catalog.NamespaceConfig{Defaults: catalog.StreamConfig{RetentionRecords: 2, ProducersMax: 2}}
	f.must(f.catalog.Namespaces().Create(t.Context(), app.Namespace, namespace, ""))
	f.create(catalog.StreamConfig{RetentionRecords: 3})
	want := catalog.StreamConfig{RetentionRecords: 3, ProducersMax: 2, SegmentAge: time.Hour}
	if got := f.get(0).Effective; !got.Equal(want) {
		t.Errorf("effective settings = %+v, want %+v", got, want)
	}
}

func TestAStreamIsCreatedOnFirstUseOnlyWhereThatIsAllowed(t *testing.T) {
	onAppend, onRead := &catalog.NamespaceConfig{CreateOnAppend: true}, &catalog.NamespaceConfig{CreateOnRead: true}
	for name, c := range map[string]struct {
		namespace              *catalog.NamespaceConfig
		incarnation            meta.Incarnation
		auto, reading, created bool
	}{
		"append, no namespace":        {},
		"append, automatic namespace": {auto: true, created: true},
		"read, automatic namespace":   {auto: true, reading: true},
		"append, create on append":    {namespace: onAppend, created: true},
		"read, create on append":      {namespace: onAppend, reading: true},
		"append, create on read":      {namespace: onRead, auto: true},
		"read, create on read":        {namespace: onRead, reading: true, created: true},
		"append to an incarnation":    {namespace: onAppend, incarnation: 7},
	} {
		f := newFixture(t, Options{AutoCreate: c.auto})
		if c.namespace != nil {
			f.must(f.catalog.Namespaces().Create(t.Context(), app.Namespace, *c.namespace, ""))
		}
		var want error
		if !c.created {
			want = meta.ErrNotFound
		}
		_, err := f.FindOrCreate(t.Context(), app, c.incarnation, c.reading)
		_, lookup := f.catalog.Stream(t.Context(), app)
		if !errors.Is(err, want) || !errors.Is(lookup, want) {
			t.Errorf("%s: FindOrCreate: %v, the catalog: %v; want %v from both", name, err, lookup, want)
		}
	}
}

func TestCreateNeedsANamespaceUnlessItIsAutomatic(t *testing.T) {
	for auto, want := range map[bool]error{false: meta.ErrNotFound, true: nil} {
		f := newFixture(t, Options{AutoCreate: auto})
		if ns, err := f.Namespace(t.Context(), app.Namespace); !errors.Is(err, want) || ns.CreateOnAppend != auto {
			t.Errorf("automatic %t: Namespace = %+v, %v; want CreateOnAppend %t, %v", auto, ns, err, auto, want)
		}
		if _, err := f.Create(t.Context(), catalog.CreateStream{Name: app}); !errors.Is(err, want) {
			t.Errorf("automatic %t: Create: error = %v, want %v", auto, err, want)
		}
	}
}
