package bench

import (
	"fmt"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
)

// catalogQuiet returns how long the catalog must stay unchanged to count as at rest.
func catalogQuiet() time.Duration { return pairs.Size(70*time.Second, time.Second) }

// awaitHibernation waits until only the feed's shards may be awake. A scrape costs the broker time for each that is.
func (r *millionRun) awaitHibernation() {
	r.until(10*time.Second, func() error {
		for _, broker := range r.Brokers {
			if n := r.scrape(broker)["varve_shards"]; n > 16 {
				return fmt.Errorf("%.0f shards are awake", n)
			}
		}
		return nil
	})
}

// awaitPacking waits until hardly any page of the catalog has been written for some time.
func (r *millionRun) awaitPacking(quiet time.Duration) {
	written, since := 0.0, time.Now()
	r.until(2*time.Second, func() error {
		now := 0.0
		for _, broker := range r.Brokers {
			now += r.scrape(broker)["varve_catalog_pages_written_total"]
		}
		if now > written+10 {
			written, since = now, time.Now()
		}
		if time.Since(since) < quiet {
			return fmt.Errorf("pages are still written: %.0f so far", now)
		}
		return nil
	})
}

// rest waits until the rows are packed and their history is dropped, and reports what the catalog costs then.
func (r *millionRun) rest() {
	r.awaitPacking(catalogQuiet())
	r.awaitSteadyCatalog()
	anonymous := r.peakAnonymous(func() { time.Sleep(pairs.Size(5*time.Second, 0)) })
	used := r.scrape(r.Brokers[0])["varve_catalog_used_bytes"]
	r.b.Logf("at rest: %d MiB of anonymous memory, catalog %.0f MiB", anonymous>>20, used/(1<<20))
	r.b.ReportMetric(float64(anonymous>>20), "memory")
	r.b.ReportMetric(used/(1<<20), "catalog")
	if len(r.Brokers) == 1 {
		r.must(r.Brokers[0].Stop())
		keys := r.countKeys()
		r.b.Logf("at rest: %d keys in etcd", keys)
		r.b.ReportMetric(float64(keys), "keys")
		r.logCost("start", func() { r.must(r.Start(r.b.Context())) })
	}
}

// awaitSteadyCatalog waits until the catalog has kept its size for two rounds of its maintenance, apart from the few writes of an idle broker.
func (r *millionRun) awaitSteadyCatalog() {
	size, since := 0.0, time.Now()
	r.until(time.Second, func() error {
		if now := r.scrape(r.Brokers[0])["varve_catalog_used_bytes"]; now < size*0.95 || now > size*1.1+(64<<10) {
			size, since = now, time.Now()
		}
		if time.Since(since) < catalogQuiet() {
			return fmt.Errorf("the size of the catalog still changes: %.0f bytes", size)
		}
		return nil
	})
}
