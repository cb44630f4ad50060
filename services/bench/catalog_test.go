package bench

import (
	"crypto/rand"
	"flag"
	"fmt"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/gotest"
	"github.com/varve-io/varve/infra/testkit/server"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/meta/kvstore"
)

var filledStreams = flag.Int("filled", 10_000_000, "number of streams in BenchmarkFilledCatalog")

// lastReleaseWithoutPages builds release 0.4.0.
func lastReleaseWithoutPages(b *testing.B) string {
	binary, err := server.BuildCommit(b.Context(), "../..", gotest.Releases()[3].Commit, b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	return binary
}

// streams-cpu: the processor time of one broker for each of 100,000 streams, from its creation until it hibernates and
// its rows are packed, against release 0.4.0. The load is that of BenchmarkMillion, except that the streams hibernate
// after 20 s, and that there is no quota, which would slow the release down far more.
func BenchmarkStreamCost(b *testing.B) {
	streams, hibernateAfter := pairs.Size(100_000, 100), pairs.Size("20s", tinyHibernation)
	cost := func(binary string) float64 {
		dir := b.TempDir()
		r := newMillionWith(b, binary, dir, 1, millionBucket(b, dir), "--auto-create", "--memory-limit=2GiB", "--hibernate-after="+hibernateAfter)
		r.phase("set up", r.createFeed)
		before, _ := r.usage()
		r.phase("create", func() { r.create(0, streams) })
		r.phase("hibernate", r.awaitHibernation)
		r.phase("pack", func() { r.awaitPacking(catalogQuiet()) })
		after, _ := r.usage()
		r.Kill()
		b.Logf("%.3f ms of processor time for a stream", (after-before)/float64(streams)*1000)
		return after - before
	}
	release := lastReleaseWithoutPages(b)
	for b.Loop() {
		figure(b, cost(launcher.Binary(b))/cost(release))
	}
}

// streams-start: the median time of three starts of a broker until it serves, against release 0.4.0. Each catalog is
// filled directly with the rows of a million empty streams that have a time of expiry.
func BenchmarkCatalogStart(b *testing.B) {
	release := lastReleaseWithoutPages(b)
	for b.Loop() {
		sides := []*millionRun{newFilled(b, launcher.Binary(b), millionSize(), true), newFilled(b, release, millionSize(), true)}
		var seconds [2][]float64
		for range 3 {
			for i, r := range sides {
				began := time.Now()
				r.must(r.Start(b.Context()))
				seconds[i] = append(seconds[i], time.Since(began).Seconds())
				r.must(r.Brokers[0].Stop())
			}
		}
		b.Logf("the starts took %.2f s, and %.2f s with the release", seconds[0], seconds[1])
		figure(b, median(seconds[0])/median(seconds[1]))
	}
}

// streams-ten-million: the peak anonymous MiB of a broker with --memory-limit 1GiB that starts, lists, creates, appends
// and takes a snapshot. Its catalog is filled directly with the rows of empty streams without a TTL.
func BenchmarkFilledCatalog(b *testing.B) {
	for b.Loop() {
		r := newFilled(b, launcher.Binary(b), pairs.Size(*filledStreams, 100), false)
		r.Brokers[0].AddFlags("--memory-limit=1GiB")
		added := pairs.Size(1000, 10)
		r.phase(fmt.Sprint("create ", added), func() { r.create(0, added) })
		r.phase(fmt.Sprint("append ", added), func() {
			for i := range added {
				r.write("POST", 0, i)
			}
		})
		r.streams += added
		r.phase("list", r.list)
		r.phase("console", r.console)
		r.phase("snapshot", func() { r.command("snapshot", "create", "--timeout=0") })
		r.Kill()
		figure(b, float64(r.progress.Anonymous>>20))
	}
}

// newFilled returns a stopped broker whose catalog has the rows of empty streams with random names.
func newFilled(b *testing.B, binary string, streams int, expiring bool) *millionRun {
	r := newMillionWith(b, binary, b.TempDir(), 1, nil, "--auto-create")
	r.streams = streams
	r.must(r.Start(b.Context()))
	r.command("namespace", "create", "users")
	r.must(r.Brokers[0].Stop())

	began := time.Now()
	store := r.openCatalog()
	defer func() { r.must(store.Close()) }()
	c, err := catalog.Open(b.Context(), store, catalog.Options{})
	r.must(err)
	cluster, err := c.Cluster(b.Context())
	r.must(err)
	dropHistory := func() {
		at, err := c.Revision(b.Context())
		r.must(err)
		r.must(store.Compact(b.Context(), at))
	}
	var part catalog.Export
	for i := range streams {
		now := meta.MicrosOf(time.Now())
		// The names are sorted, as in a snapshot.
		name := fmt.Sprintf("chat/%016x%s", uint64(i)*(math.MaxUint64/uint64(streams)), randomHex(8))
		row := catalog.StreamRow{
			Name: meta.StreamName{Namespace: "users", Name: name}, Incarnation: meta.Incarnation(now), Shards: 1, Created: now, Request: randomHex(16),
		}
		if expiring {
			row.Config.ExpiresAt = now + meta.Micros(r.ttl.Microseconds())
		}
		part.Streams = append(part.Streams, row)
		part.Shards = append(part.Shards, catalog.ShardRow{ID: row.Shard(0), State: catalog.ShardCreated, Lineage: cluster.FirstLineage()})
		if len(part.Streams) == 50_000 || i == streams-1 {
			r.must(c.Restore().Import(b.Context(), part))
			part = catalog.Export{}
			r.must(catalog.NewPager(c, paged.PagerOptions{Age: -1}).Round(b.Context()))
			dropHistory()
		}
	}
	b.Logf("filling the catalog with %d streams took %.0f s", streams, time.Since(began).Seconds())
	return r
}

func randomHex(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.Read(b) // It never fails.
	return fmt.Sprintf("%x", b)
}

// openCatalog opens the catalog of a single broker that is stopped.
func (r *millionRun) openCatalog() *etcdkv.Store {
	store, err := etcdkv.Open(r.b.Context(), etcdkv.Options{Dir: filepath.Join(r.Data(0), "catalog"), SegmentBytes: 2 << 20, ShortLog: true})
	r.must(err)
	return store
}

// countKeys returns the number of keys in etcd.
func (r *millionRun) countKeys() (n int) {
	store := r.openCatalog()
	defer func() { r.must(store.Close()) }()
	for q := (kvstore.RangeRequest{}); ; {
		page, err := store.Range(r.b.Context(), q)
		r.must(err)
		n += len(page.Items)
		if !page.More {
			return n
		}
		q.After = page.Items[len(page.Items)-1].Key
	}
}

// streams-quota: the proposals to etcd for 1,000 creations from 64 callers with a quota of streams, against those without.
func BenchmarkQuotaProposals(b *testing.B) {
	must := func(_ any, err error) {
		if err != nil {
			b.Error(err)
		}
	}
	store, err := etcdkv.Open(b.Context(), etcdkv.Options{Dir: b.TempDir(), SegmentBytes: 2 << 20})
	if err != nil {
		b.Fatal(err)
	}
	defer func() { must(nil, store.Close()) }()
	must(catalog.Initialize(b.Context(), store, catalog.Cluster{ID: meta.ClusterID{1}, Level: catalog.LatestLevel, Generation: 1}))
	c, err := catalog.Open(b.Context(), store, catalog.Options{})
	if err != nil {
		b.Fatal(err)
	}
	must(nil, catalog.NewPager(c, paged.PagerOptions{}).Round(b.Context()))
	proposals := func(quota catalog.Quota) float64 {
		namespace := "n" + randomHex(8)
		must(c.Namespaces().Create(b.Context(), namespace, catalog.NamespaceConfig{}, ""))
		must(c.Quotas().Update(b.Context(), namespace, func(q *catalog.Quota) { *q = quota }))
		before := committedProposals(b)
		var taken atomic.Int64
		var callers sync.WaitGroup
		for range 64 {
			callers.Go(func() {
				for taken.Add(1) <= pairs.Size[int64](1000, 100) {
					_, _, err := c.Streams().Create(b.Context(), catalog.CreateStream{Name: meta.StreamName{Namespace: namespace, Name: randomHex(16)}})
					must(nil, err)
				}
			})
		}
		callers.Wait()
		return committedProposals(b) - before
	}
	for b.Loop() {
		var with, without []float64
		for range pairs.Size(5, 1) {
			with = append(with, proposals(catalog.Quota{Streams: 1_000_000}))
			without = append(without, proposals(catalog.Quota{}))
		}
		b.Logf("proposals: %v with a quota, %v without", with, without)
		figure(b, median(with)/median(without))
	}
}

// committedProposals reads the count of the etcd in this process, which includes transactions that were refused.
func committedProposals(b *testing.B) float64 {
	families, err := prometheus.DefaultGatherer.Gather()
	for _, family := range families {
		if family.GetName() == "etcd_server_proposals_committed_total" {
			return family.GetMetric()[0].GetGauge().GetValue()
		}
	}
	b.Fatalf("etcd reports no proposals (error %v)", err)
	return 0
}
