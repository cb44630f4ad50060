package bench

import (
	"flag"
	"fmt"
	"testing"
	"time"

	launcher "github.com/varve-io/varve/loadtest/cluster"
)

var lifeStreams = flag.Int("life-streams", 200_000, "number of streams that come and go in BenchmarkLife")

// life-*: streams are created with a record, hibernate and expire, in waves of 20,000, 80,000 and 100,000. The figures
// are the bucket requests for a stream of the last wave, and the catalog's size after it against that after the first.
func BenchmarkLife(b *testing.B) {
	for b.Loop() {
		// These timers do not follow the wall clock. Shorter ones only add requests.
		r := &lifeRun{millionRun: newMillionWith(b, launcher.Binary(b), b.TempDir(), 1, nil, "--auto-create", "--hibernate-after=20s", "--sweep-interval=5s", "--sweep-grace=20s")}
		n := *lifeStreams
		few, _ := r.wave(0, n/10)
		half, before := r.wave(n/10, n/2)
		all, after := r.wave(n/2, n)
		r.Kill()
		b.Logf("the catalog uses %.0f, %.0f and %.0f bytes after the waves", few, half, all)
		figure(b, (after-before)/float64(n-n/2))
		b.ReportMetric(all/few, "catalog")
	}
}

type lifeRun struct {
	*millionRun
	ahead    time.Duration // Of the broker's clock.
	requests float64       // Of the broker's earlier processes.
}

// wave takes a range of the streams through their life, and returns the catalog's size and all requests so far.
func (r *lifeRun) wave(first, end int) (size, requests float64) {
	phase := func(name string, work func()) { r.phase(fmt.Sprint(name, " up to ", end), work) }
	phase("create", func() { r.create(first, end) })
	phase("hibernate", func() { r.awaitZero("varve_shards") })
	r.jump(2 * r.ttl)
	phase("expire", func() {
		r.expire()
		r.awaitZero("varve_gc_open_purges")
	})
	phase("forget", func() {
		// Days pass until the scheduled snapshots have let the streams go, and all tombstones are folded.
		r.until(15*time.Second, func() error {
			if folded := r.scrape(r.Brokers[0])["varve_tombstones_folded_total"]; folded < float64(end-first) {
				r.ahead += 25 * time.Hour
				r.must(r.Brokers[0].Jump(r.ahead))
				time.Sleep(2 * time.Second) // The broker notices the step.
				r.command("clock", "confirm")
				return fmt.Errorf("%.0f tombstones are folded", folded)
			}
			return nil
		})
		r.awaitSteadyCatalog()
	})
	metrics := r.scrape(r.Brokers[0])
	return metrics["varve_catalog_used_bytes"], r.requests + metrics["varve_bucket_requests_total"]
}

// jump stops the broker and sets its clock forward. A running broker would suspend TTLs for five minutes.
func (r *lifeRun) jump(by time.Duration) {
	r.requests += r.scrape(r.Brokers[0])["varve_bucket_requests_total"]
	r.Kill()
	r.ahead += by
	r.must(r.Brokers[0].Jump(r.ahead))
}
