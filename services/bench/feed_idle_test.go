package bench

import (
	"flag"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

var (
	feedIdleSources = flag.Int("feed-idle-sources", 100_000, "the sources in BenchmarkFeedIdle")
	feedIdleFor     = flag.Duration("feed-idle-for", 30*time.Second, "how long BenchmarkFeedIdle rests, and then measures")
)

// feed-idle-memory and feed-idle-cpu: the live memory and the processor time of three brokers whose streams were copied
// into a feed and hibernate, against the same without a feed.
//
// After the last append, the compactor still indexes packs in its next round, and deletes the replaced ones after the
// grace, in bursts of a few seconds. A burst in the measured time of only one cluster changes feed-idle-cpu severalfold.
// Resident memory is only logged, because it depends on when Go returns free pages.
func BenchmarkFeedIdle(b *testing.B) {
	for b.Loop() {
		fed, plain := startFeedPair(b, "--hibernate-after=10s")
		began := time.Now()
		// The clusters advance together, so that neither has had more time for its background work.
		const step = 2000
		for first := 0; first < *feedIdleSources; first += step {
			var both sync.WaitGroup
			for _, c := range []*feedCluster{fed, plain} {
				both.Go(func() { c.create(first, min(first+step, *feedIdleSources)) })
			}
			both.Wait()
		}
		fed.awaitCopies(*feedIdleSources)
		b.Logf("%d streams in each cluster are written and copied after %.0f s", *feedIdleSources, time.Since(began).Seconds())
		plain.awaitZero("varve_shards")
		fed.awaitZero("varve_shards")
		if b.Failed() {
			b.FailNow()
		}
		b.Logf("all hibernate after %.0f s", time.Since(began).Seconds())
		time.Sleep(*feedIdleFor)
		with, without := fed.cpu(), plain.cpu()
		time.Sleep(*feedIdleFor)
		with, without = fed.cpu()-with, plain.cpu()-without
		b.Logf("processor time in %v: %.2f s against %.2f s", *feedIdleFor, with, without)
		b.ReportMetric(with/without, "cpu")
		figure(b, fed.liveMiB("feed")/plain.liveMiB("plain"))
		fed.verifyFeed(*feedIdleSources, *feedIdleSources) // This comes last, because it fills caches.
	}
}

// liveMiB returns the heap and the stacks of all brokers after garbage collection.
func (c *feedCluster) liveMiB(label string) (live float64) {
	_, resident := c.usage()
	for i, broker := range c.Brokers {
		_, err := c.profile(i, "heap?gc=1") // Pooled buffers survive one collection.
		c.must(err)
		heap, err := c.profile(i, "heap?gc=1")
		c.must(err)
		if *feedProfiles != "" {
			c.must(os.WriteFile(filepath.Join(*feedProfiles, label+"-"+name(i)+".heap"), heap, 0o600))
		}
		m := c.scrape(broker)
		live += (m["go_memstats_heap_alloc_bytes"] + m["go_memstats_stack_inuse_bytes"]) / (1 << 20)
	}
	c.b.Logf("%s: %.1f MiB of heap and stacks, %.0f MiB resident", label, live, resident)
	return live
}
