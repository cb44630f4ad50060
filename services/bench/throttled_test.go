package bench

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/sdk"
)

var throttledBudget = flag.Int("throttled-budget", 1<<30, "the log's budget in BenchmarkArchiveThrottled, in bytes; the default is the server's")

// archive-throttled: the rate at which one shard takes three times the log's budget behind a
// store with 30 ms of latency and 45 MB/s per connection, against its rate behind the same
// proxy without limits. The log cannot hold that much, so uploads set the pace.
func BenchmarkArchiveThrottled(b *testing.B) {
	for b.Loop() {
		throttled := func() float64 { return sustainedRate(b, front.Trouble{Delay: 30 * time.Millisecond, Rate: 45e6}) }
		free := func() float64 { return sustainedRate(b, front.Trouble{}) }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, 4, throttled, free))
	}
}

// sustainedRate starts a store and a server with default settings, and returns the bytes a
// second that one shard acknowledges.
func sustainedRate(b *testing.B, trouble front.Trouble) float64 {
	const size = 64 << 10
	o := newObjects(b)
	o.front.Disturb(trouble)
	// The last three flags restore the defaults that startServer overrides.
	p := startServer(b, b.TempDir(), o.Env(), "--objects", o.url,
		"--wal-budget", fmt.Sprint(*throttledBudget), "--segment-size", "64MiB", "--segment-age", "10m")
	defer func() { // The next measurement needs the processors and the disk.
		p.Kill()
		o.Kill()
		for _, dir := range []string{p.dir, o.Dir()} {
			if err := os.RemoveAll(dir); err != nil {
				b.Error(err)
			}
		}
	}()
	records := 3 * *throttledBudget / size
	// A record above the size of a batch makes one of its own.
	took := produce(b, p.client(b), "bench/throttled", records, size, sdk.ProducerOptions{BatchBytes: 1 << 10})
	if stored := p.metric(b, "varve_store_upload_bytes_total"); stored < float64(*throttledBudget) {
		b.Fatalf("only %.0f bytes were uploaded, so the store did not set the pace", stored)
	}
	return float64(records*size) / took.Seconds()
}
