package repack

import (
	"fmt"
	"runtime"
	"runtime/metrics"
	"syscall"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// BenchmarkRounds indexes shards with one record each, then adds one pack, and then purges all. The store has no
// cache. The heap is known only after a garbage collection, so GOGC=10 makes its peak more exact.
func BenchmarkRounds(b *testing.B) {
	for _, shards := range []int{20_000, 200_000} {
		b.Run(fmt.Sprint(shards), func(b *testing.B) {
			for b.Loop() {
				benchmarkRounds(b, shards)
			}
		})
	}
}

func benchmarkRounds(b *testing.B, shards int) {
	const perPack = 500
	objects, err := dir.OpenPath(b.Context(), b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	w := newWorld(b, objects)
	p := w.start()
	p.sizes = defaultSizes()
	p.opts.Store, err = tiering.New(tiering.Options{Bucket: p.faults, Cluster: cluster, CacheBytes: -1})
	w.must(err)
	defer func() { _ = p.opts.Store.Close() }()
	w.must(w.leader.PreparePacks(b.Context()))
	_, err = p.opts.Store.Claim(b.Context(), tiering.ClaimOptions{Level: 1})
	w.must(err)
	name := func(i int) meta.StreamName { return meta.StreamName{Namespace: "logs", Name: fmt.Sprintf("u%07d", i)} }
	upload := func(first int) {
		content := make([]*pack.Slice, perPack)
		for i := range content {
			content[i] = w.slice(&shard{id: meta.ShardID{Stream: name(first + i), Incarnation: 1}, lineage: meta.NewLineage(1, 0)})
			content[i].Row = catalog.EncodeStream(catalog.StreamRow{Name: name(first + i), Incarnation: 1})
		}
		w.upload(content...)
	}
	for first := perPack; first < shards; first += perPack {
		upload(first)
	}
	p.measure(b, "create")
	upload(0)
	p.measure(b, "add")
	for i := range shards {
		w.must(w.catalog.RaiseTombstone(b.Context(), meta.Tombstone{Stream: name(i), Through: 1}))
		w.must(w.catalog.NotePackPurge(b.Context(), catalog.Purge{Stream: name(i), Incarnation: 1}))
		p.purges.deleted.add(p.hash(incarnation{name(i), 1}), deletion{proven: true}) // The proofs are not measured.
	}
	p.purges.deleted.sort()
	p.measure(b, "purge")
	if n := len(w.root().Packs); n > 0 {
		b.Errorf("%d packs are left, want none", n)
	}
}

// measure reports the growth of the live heap, the processor time and the bucket requests of [Compactor.Round].
func (p *process) measure(b *testing.B, phase string) {
	heap := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	cpu := func() time.Duration {
		var usage syscall.Rusage
		p.w.must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	runtime.GC()
	p.faults.ResetCounts()
	before, peak, began, done := heap(), heap(), cpu(), make(chan error, 1)
	go func() { done <- p.Round(b.Context()) }()
	for ; len(done) == 0; time.Sleep(5 * time.Millisecond) {
		peak = max(peak, heap())
	}
	p.w.must(<-done)
	b.ReportMetric(float64(peak-before)/(1<<20), phase+"-MiB")
	b.ReportMetric((cpu() - began).Seconds(), phase+"-cpu-s")
	b.ReportMetric(float64(p.faults.Count(fault.Any)), phase+"-requests")
}
