package tombstone

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

type world struct {
	*testing.T
	cat     *catalog.Catalog
	store   *tiering.Store
	faults  *fault.Bucket
	folder  *Folder
	deleted []meta.Tombstone
	// beforeCommit runs once before the next transaction.
	beforeCommit func()
}

type hookedKV struct {
	kvstore.KV
	w *world
}

func (kv hookedKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if hook := kv.w.beforeCommit; hook != nil {
		kv.w.beforeCommit = nil
		hook()
	}
	return kv.KV.Commit(ctx, t)
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w, id := &world{T: t, faults: fault.New(mem.New("b"))}, meta.ClusterID{1}
		kv := hookedKV{memkv.New(memkv.Options{}), w}
		defer func() { w.must(kv.Close()) }()
		_, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: id, Level: catalog.LatestLevel, Generation: 1})
		w.must(err)
		w.cat, err = catalog.Open(t.Context(), kv, catalog.Options{})
		w.must(err)
		w.store, err = tiering.New(tiering.Options{Bucket: w.faults, Cluster: id})
		w.must(err)
		defer func() { w.must(w.store.Close()) }()
		_, err = w.store.Ownership().Claim(t.Context(), tiering.ClaimOptions{Level: 4})
		w.must(err)
		w.restart()
		test(w)
	})
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) restart() {
	w.folder = NewFolder(Options{
		Catalog: w.cat, Store: w.store, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry(),
		Elected: func(context.Context) (bool, error) { return true, nil },
		Now:     func() (meta.Micros, error) { return meta.MicrosOf(time.Now()), nil },
	})
}

// delete adds tombstones whose purges have ended.
func (w *world) delete(count int, created time.Time) []meta.Tombstone {
	first := len(w.deleted)
	for range count {
		name := meta.StreamName{Namespace: "n", Name: fmt.Sprint("s", len(w.deleted))}
		w.deleted = append(w.deleted, meta.Tombstone{Stream: name, Through: meta.Incarnation(meta.MicrosOf(created))})
	}
	w.must(w.cat.Restore().Import(w.Context(), catalog.Export{Tombstones: w.deleted[first:]}))
	w.must(Secure(w.Context(), w.store, w.deleted[first:], true))
	return w.deleted[first:]
}

func (w *world) days(n int) {
	w.Helper()
	for range n {
		time.Sleep(quietPeriod)
		w.must(w.folder.step(w.Context()))
	}
}

func (w *world) rows() []catalog.TombstoneRow {
	rows, _, err := w.cat.Tombstones().ListAll(w.Context(), meta.StreamName{}, 0)
	w.must(err)
	return rows
}

func (w *world) wantAllInBucket() {
	w.Helper()
	s := newSearch(w.deleted)
	for t, err := range w.store.Tombstones().All(w.Context()) {
		w.must(err)
		s.found(t)
	}
	if len(s.open) > 0 {
		w.Fatalf("the bucket lacks %d of %d tombstones", len(s.open), len(w.deleted))
	}
}

func (w *world) want(rows, objects int) {
	w.Helper()
	w.wantAllInBucket()
	var keys []string
	for info, err := range w.faults.List(w.Context(), "tombstones/", "") {
		w.must(err)
		keys = append(keys, info.Key)
	}
	if got := len(w.rows()); got != rows || len(keys) != objects {
		w.Fatalf("%d rows and the objects %v are left, want %d and %d", got, keys, rows, objects)
	}
}

func TestAFoldThatFailsAtAnyRequestLosesNothing(t *testing.T) {
	for _, op := range []fault.Op{fault.Put, fault.Load, fault.List, fault.Delete} {
		for skip := range 8 {
			inWorld(t, func(w *world) {
				w.delete(1, time.Now())
				w.days(3)
				w.delete(1, time.Now())
				w.delete(5, time.Now())
				allow := w.faults.Inject(fault.Fault{Op: op, Key: "tombstones/", Skip: skip, Times: -1, Before: bucket.ErrDenied})
				for range 3 {
					time.Sleep(quietPeriod)
					_ = w.folder.step(w.Context())
				}
				allow()
				w.wantAllInBucket()
				w.restart()
				w.delete(1, time.Now())
				w.days(3)
				w.want(0, 2)
			})
		}
	}
}

func TestAFullFileStaysAndIsSearched(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range fullFile {
			w.deleted = append(w.deleted, meta.Tombstone{Stream: meta.StreamName{Namespace: "old", Name: fmt.Sprint(i)}, Through: 5})
		}
		w.must(Secure(w.Context(), w.store, w.deleted, true))
		w.delete(1, time.Now())
		w.days(3)
		w.want(0, 4)
		name := w.deleted[7].Stream
		got, err := Find(w.Context(), w.cat, w.store, []meta.Tombstone{{Stream: name, Through: 4}, {Stream: name, Through: 6}})
		if err != nil || len(got) != 1 || got[0].Through != 4 {
			t.Errorf("found %v (error %v), want only incarnation 4", got, err)
		}
	})
}

func TestRowsThatStay(t *testing.T) {
	inWorld(t, func(w *world) {
		ctx, some := w.Context(), w.delete(20, time.Now())
		w.delete(1, time.Now().Add(100*quietPeriod))
		w.must(w.cat.Purges().Again(ctx, some[1:2]))
		w.must(w.cat.PackPurges().Note(ctx, catalog.Purge{Stream: some[9].Stream, Incarnation: 1}))
		w.must(w.cat.LeftOutStreams().Add(ctx, []catalog.LeftOut{{Name: some[0].Stream, Incarnation: 1}}))
		w.days(3)
		w.want(4, 2)
		// The transaction decides, in case the purge is younger than the read.
		for _, row := range w.rows() {
			if row.Tombstone == some[1] || row.Tombstone == some[9] {
				_, err := w.cat.Tombstones().Drop(ctx, "", []catalog.TombstoneRow{row})
				w.must(err)
			}
		}
		w.want(4, 2)
	})
}

func TestACreationThatIsOvertakenByADeleteAndAFoldGetsALaterIncarnation(t *testing.T) {
	inWorld(t, func(w *world) {
		w.must(w.cat.Restore().Import(w.Context(), catalog.Export{Namespaces: []catalog.NamespaceRow{{Name: "n"}}}))
		w.beforeCommit = func() {
			w.delete(1, time.Now().Add(time.Second))
			_, err := w.cat.Tombstones().Drop(w.Context(), "", w.rows())
			w.must(err)
		}
		row, _, err := w.cat.Streams().Create(w.Context(), catalog.CreateStream{Name: meta.StreamName{Namespace: "n", Name: "s0"}})
		if err != nil || w.deleted[0].Covers(row.Incarnation) {
			t.Errorf("the stream has incarnation %d (error %v), want one above %d", row.Incarnation, err, w.deleted[0].Through)
		}
	})
}
