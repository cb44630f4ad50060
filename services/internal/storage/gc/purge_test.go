package gc

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// emptyHost is a broker without replicas.
type emptyHost struct{}

func (emptyHost) Shard(meta.ShardID) Shard                         { return nil }
func (emptyHost) Dormant() []meta.ShardID                          { return nil }
func (emptyHost) MayUpload(meta.StreamName, meta.Incarnation) bool { return false }
func (emptyHost) Alarm(meta.ShardID, error)                        {}
func (emptyHost) Pins(context.Context, []catalog.SnapshotRow, meta.StreamName, meta.Incarnation) ([]tiering.Pin, error) {
	return nil, nil
}

// slowBucket needs a time for each key of a delete, and deletes nothing if it is cut short.
type slowBucket struct {
	bucket.Bucket
	perKey time.Duration
}

func (b slowBucket) Delete(ctx context.Context, keys []string) error {
	select {
	case <-time.After(time.Duration(len(keys)) * b.perKey):
		return b.Bucket.Delete(ctx, keys)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// slowChecks is a catalog in which the list of finished purges takes long to read.
type slowChecks struct{ kvstore.KV }

func (kv slowChecks) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if r.Prefix == "purge-checks/" {
		select {
		case <-time.After(2 * stepTimeout):
		case <-ctx.Done():
			return kvstore.Page{}, ctx.Err()
		}
	}
	return kv.KV.Range(ctx, r)
}

// rig is a collector with a catalog and a bucket in memory.
type rig struct {
	t       *testing.T
	objects bucket.Bucket
	faults  *fault.Bucket
	catalog *catalog.Catalog
	metrics *prometheus.Registry
	log     bytes.Buffer // read only after stop
	stop    func()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startRig(t *testing.T, perKey time.Duration) *rig {
	return startRigOn(t, memkv.New(memkv.Options{}), perKey)
}

func startRigOn(t *testing.T, kv kvstore.KV, perKey time.Duration) *rig {
	r := &rig{t: t, objects: mem.New("test"), metrics: prometheus.NewRegistry()}
	r.faults = fault.New(slowBucket{r.objects, perKey})
	cluster, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1})
	must(t, err)
	r.catalog, err = catalog.Open(t.Context(), kv, catalog.Options{})
	must(t, err)
	_, err = r.catalog.Namespaces().Create(t.Context(), "logs", catalog.NamespaceConfig{}, "")
	must(t, err)
	store, err := tiering.New(tiering.Options{Bucket: r.faults, Cluster: cluster.ID})
	must(t, err)
	_, err = store.Ownership().Claim(t.Context(), tiering.ClaimOptions{Level: 1})
	must(t, err)
	c := New(Options{
		Host: emptyHost{}, Catalog: r.catalog, Store: store, Broker: "a", Boot: 1, Interval: time.Minute,
		Now: time.Now, Logger: slog.New(slog.NewTextHandler(&r.log, nil)), Metrics: r.metrics,
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	r.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(func() {
		r.stop()
		must(t, store.Close())
	})
	return r
}

// deleteStreams creates streams with some objects each, and deletes them in the catalog only.
func (r *rig) deleteStreams(prefix string, streams, objects int) {
	for i := range streams {
		name := meta.StreamName{Namespace: "logs", Name: fmt.Sprint(prefix, i)}
		row, _, err := r.catalog.Streams().Create(r.t.Context(), catalog.CreateStream{Name: name, Shards: 1})
		must(r.t, err)
		for k := range objects {
			_, err := r.objects.Put(r.t.Context(), fmt.Sprintf("streams/%s/%d", row.Shard(0).Key(), k), bucket.Bytes(nil), bucket.PutOptions{})
			must(r.t, err)
		}
		_, err = r.catalog.Streams().Delete(r.t.Context(), name, 0)
		must(r.t, err)
	}
}

func (r *rig) wantObjects(prefix string, want int) {
	r.t.Helper()
	got := 0
	for _, err := range r.objects.List(r.t.Context(), prefix, "") {
		must(r.t, err)
		got++
	}
	if got != want {
		r.t.Errorf("%d objects below %s, want %d", got, prefix, want)
	}
}

func (r *rig) wantGauge(name string, least, most float64) {
	r.t.Helper()
	families, err := r.metrics.Gather()
	must(r.t, err)
	for _, f := range families {
		if f.GetName() == name {
			if got := f.GetMetric()[0].GetGauge().GetValue(); got < least || got > most {
				r.t.Errorf("%s = %v, want %v to %v", name, got, least, most)
			}
			return
		}
	}
	r.t.Errorf("there is no metric %s", name)
}

func TestASlowTombstoneIsWrittenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, 0)
		r.faults.Inject(fault.Fault{Times: -1, Delay: 10 * time.Second})
		r.faults.ResetCounts()
		r.deleteStreams("slow", 1, 0)
		time.Sleep(time.Minute)
		r.wantObjects("tombstones/", 1)
		if got := r.faults.Count(fault.Put); got != 1 {
			t.Errorf("the tombstone was sent %d times, want 1", got)
		}
	})
}

func TestTombstonesAreWrittenWhilePurgesAreStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, 0)
		recoverLists := r.faults.Inject(fault.Fault{Op: fault.List, Key: "logs/", Times: -1, Delay: time.Hour})
		r.deleteStreams("stuck", 2*purgeWorkers, 1)
		time.Sleep(time.Minute)
		r.deleteStreams("late", 1, 1)
		time.Sleep(time.Second)
		r.wantObjects("tombstones/logs/late", 1)
		r.wantGauge("varve_unwritten_tombstones", 0, 0)
		r.wantGauge("varve_gc_open_purges", 2*purgeWorkers+1, 2*purgeWorkers+1)
		r.wantGauge("varve_gc_oldest_purge_age_seconds", 60, 62)
		recoverLists()
		time.Sleep(3 * time.Minute)
		r.wantObjects("streams/", 0)
		r.wantGauge("varve_gc_oldest_purge_age_seconds", 0, 0)
	})
}

func TestNothingIsPurgedBeforeItsTombstone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, 0)
		r.deleteStreams("fine", 3, 1)
		time.Sleep(time.Minute)
		allow := r.faults.Inject(fault.Fault{Op: fault.Put, Key: "tombstones/", Times: -1, Before: bucket.ErrDenied})
		r.deleteStreams("refused", 3, 1)
		time.Sleep(5 * time.Minute)
		r.wantObjects("streams/logs/refused", 3)
		r.wantObjects("streams/logs/fine", 0)
		r.wantGauge("varve_unwritten_tombstones", 3, 3)
		allow()
		time.Sleep(time.Minute)
		r.wantObjects("streams/", 0)
		r.wantGauge("varve_unwritten_tombstones", 0, 0)
	})
}

func TestPurgesRunInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, 0)
		r.faults.Inject(fault.Fault{Op: fault.Delete, Key: "streams/", Times: -1, Delay: time.Minute})
		r.deleteStreams("s", 2*purgeWorkers, 1)
		time.Sleep(gatherFor + time.Second)
		r.faults.Clear()
		if got := r.faults.Count(fault.Delete); got < purgeWorkers {
			t.Errorf("%d purges have begun while none has ended, want %d", got, purgeWorkers)
		}
	})
}

func TestALongListOfFinishedPurgesIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRigOn(t, slowChecks{memkv.New(memkv.Options{})}, 0)
		r.deleteStreams("s", 1, 1)
		time.Sleep(time.Hour)
		r.wantObjects("streams/", 0)
		if left, err := catalogtest.PurgeChecks(t.Context(), r.catalog); err != nil || len(left) != 0 {
			t.Errorf("%d checks are left after an hour (error: %v), want none", len(left), err)
		}
	})
}

func TestSlowStoreShrinksTheBatchAndIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, 12*time.Millisecond)
		r.deleteStreams("large", 2, 1500)
		time.Sleep(2 * time.Minute)
		r.wantObjects("streams/", 0)
		r.wantGauge("varve_gc_open_purges", 0, 0)
		r.wantGauge("varve_gc_delete_batch_keys", 1, 499)
		r.stop()
		if log := r.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, "deletes slowly") {
			t.Errorf("log = %q, want one line about the slow store", log)
		}
	})
}
