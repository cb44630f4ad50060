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

// storeDelay is added to every request to the object store.
const storeDelay = 30 * time.Millisecond

// startDefault starts a server with the default settings on a new MinIO behind storeDelay.
func startDefault(b *testing.B) (*objects, *process) {
	o, defaults := newObjects(b), node.DefaultConfig()
	o.front.Disturb(front.Trouble{Delay: storeDelay})
	return o, startServer(b, b.TempDir(), o.Env(),
		"--objects", o.url, "--segment-age", defaults.SegmentAge.String(),
		"--segment-size", defaults.SegmentSize.String(), "--wal-budget", defaults.WALBudget.String(),
	)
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

// shared-ack-p99: the 99th percentile of appends to 100 streams with `--ack archive`, against one PUT plus the
// interval of 100 ms. The turns together include a compaction, which 512 waiting packs start.
func BenchmarkSharedArchiveAck(b *testing.B) {
	const streams, interval = 100, 100 * time.Millisecond
	turn := pairs.Size(12*time.Second, interval)
	for b.Loop() {
		o, p := startDefault(b)
		w := newWriters(b, p.client(b), streams, sdk.ProducerOptions{Ack: sdk.AckArchive})
		appendP99 := func() float64 {
			waits := make([][]time.Duration, streams)
			rate := w.run(b, turn, 0, func(i int, d time.Duration) { waits[i] = append(waits[i], d) })
			all := slices.Concat(waits...)
			b.Logf("%.0f appends/s, median %v", rate, median(all))
			return percentile(all, 99).Seconds()
		}
		putAndInterval := func() float64 { return (o.putLatency(b, streams<<10) + interval).Seconds() }
		pairs.Report(b, pairs.Figure, pairs.Measure(b, 6, appendP99, putAndInterval))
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
