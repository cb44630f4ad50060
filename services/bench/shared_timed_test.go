package bench

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// startDefault starts a server with the default settings, apart from the given flags, on a new
// MinIO behind storeDelay.
func startDefault(b *testing.B, flags ...string) (*objects, *process) {
	o, defaults := newObjects(b), node.DefaultConfig()
	o.front.Disturb(front.Trouble{Delay: storeDelay})
	return o, startServer(b, b.TempDir(), o.Env(), append([]string{
		"--objects", o.url, "--segment-age", defaults.SegmentAge.String(),
		"--segment-size", defaults.SegmentSize.String(), "--wal-budget", defaults.WALBudget.String(),
	}, flags...)...)
}

// writers are producers for many streams, each with one record of 1 KiB in flight.
type writers []*sdk.Producer

// newWriters creates the streams with a first append.
func newWriters(b *testing.B, c *sdk.Client, streams int, o sdk.ProducerOptions) writers {
	w := make(writers, streams)
	var first errgroup.Group
	first.SetLimit(256)
	for i := range w {
		w[i] = c.Producer(fmt.Sprint("bench/stream-", i), o)
		first.Go(func() error {
			_, err := w[i].Append(b.Context(), sdk.Record{Value: make([]byte, 1<<10)})
			return err
		})
	}
	if err := first.Wait(); err != nil {
		b.Fatal(err)
	}
	return w
}

// run appends for a period, and until at least the given number of records is acknowledged. It
// calls took for each append, from one goroutine for each stream, and returns the records a second.
func (w writers) run(b *testing.B, period time.Duration, least int64, took func(stream int, d time.Duration)) float64 {
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	var all errgroup.Group
	var records atomic.Int64
	value, began := make([]byte, 1<<10), time.Now()
	for i, p := range w {
		all.Go(func() error {
			for sent := time.Now(); sent.Sub(began) < period || records.Load() < least; {
				if _, err := p.Append(ctx, sdk.Record{Value: value}); err != nil {
					return err
				}
				records.Add(1)
				now := time.Now()
				took(i, now.Sub(sent))
				sent = now
			}
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		b.Fatal(err)
	}
	return float64(records.Load()) / time.Since(began).Seconds()
}

// shared-stall and shared-rate: the longest wait of an append, in seconds, while 10,000 busy streams
// write twice the default log of 1 GiB; and their rate against the same with a log of 16 GiB.
//
// On few cores, shared-rate is limited by the processors. With the default log, the broker archives nearly every
// record during the run, and MinIO runs beside it. With 16 GiB it archives almost nothing before the run ends.
func BenchmarkSharedBusy(b *testing.B) {
	const streams, records = 10_000, 2 << 20
	measure := func(flags ...string) (rate float64, stall time.Duration) {
		o, p := startDefault(b, flags...)
		defer o.Kill()
		defer p.Kill()
		c := p.client(b)
		defer func() { _ = c.Close() }() // Every append has been answered.
		longest := make([]time.Duration, streams)
		rate = newWriters(b, c, streams, sdk.ProducerOptions{}).run(b, 0, records, func(i int, d time.Duration) { longest[i] = max(longest[i], d) })
		stall = slices.Max(longest)
		b.Logf("flags %q: %.0f records/s, longest wait %v, requests %v", flags, rate, stall, countVerbs(o.front.Between(time.Time{}, time.Now())))
		return rate, stall
	}
	for b.Loop() {
		rate, stall := measure()
		ample, _ := measure("--wal-budget", "16GiB")
		figure(b, rate/ample)
		b.ReportMetric(stall.Seconds(), "stall")
	}
}

// shared-ack-puts and shared-ack-p99: the PUTs a second of one broker while 100 streams append with
// `--ack archive`; and the 99th percentile of those appends, against one PUT plus the interval of
// 100 ms. The turns together include a compaction, which 512 waiting packs start.
func BenchmarkSharedArchiveAck(b *testing.B) {
	const streams, turn, interval = 100, 12 * time.Second, 100 * time.Millisecond
	for b.Loop() {
		o, p := startDefault(b)
		w := newWriters(b, p.client(b), streams, sdk.ProducerOptions{Ack: sdk.AckArchive})
		var puts, seconds float64
		appendP99 := func() float64 {
			waits, began := make([][]time.Duration, streams), time.Now()
			rate := w.run(b, turn, 0, func(i int, d time.Duration) { waits[i] = append(waits[i], d) })
			count := countVerbs(o.front.Between(began, time.Now()))
			puts += float64(count["PUT"] + count["POST"])
			seconds += time.Since(began).Seconds()
			all := slices.Concat(waits...)
			b.Logf("%.0f appends/s, median %v, requests %v", rate, median(all), count)
			return percentile(all, 99).Seconds()
		}
		putAndInterval := func() float64 { return (o.putLatency(b, streams<<10) + interval).Seconds() }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, 6, appendP99, putAndInterval))
		b.ReportMetric(puts/seconds, "puts")
	}
}

// putLatency returns the median time of a PUT through the proxy.
func (o *objects) putLatency(b *testing.B, size int) time.Duration {
	store, err := s3.Open(b.Context(), o.url, s3.Options{AccessKey: o.AccessKey(), SecretKey: o.SecretKey()})
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = store.Close() }() // Every request has been answered.
	keys, took := make([]string, 21), make([]time.Duration, 21)
	for i := range keys {
		keys[i] = fmt.Sprint("latency/", i)
		began := time.Now()
		if _, err := store.Put(b.Context(), keys[i], bucket.Bytes(make([]byte, size)), bucket.PutOptions{IfAbsent: true}); err != nil {
			b.Fatal(err)
		}
		took[i] = time.Since(began)
	}
	if err := store.Delete(b.Context(), keys); err != nil {
		b.Fatal(err)
	}
	return median(took)
}
