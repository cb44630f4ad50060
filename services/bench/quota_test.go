package bench

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

var quotaSamples = flag.Int("quota-samples", 10_000, "appends that BenchmarkQuotaIsolation times in each turn")

// quota-isolation: the 99th percentile of one namespace's appends while another sends as fast as
// it can against a quota of 1 MiB a second, divided by the same figure without the other.
func BenchmarkQuotaIsolation(b *testing.B) {
	const rounds, rate = 7, 2000
	p := startServer(b, b.TempDir(), nil)
	c := p.client(b)
	if _, err := c.CreateNamespace(b.Context(), "noisy", &sdk.NamespaceSettings{CreateOnAppend: new(true)}, ""); err != nil {
		b.Fatal(err)
	}
	if _, err := c.SetQuota(b.Context(), "noisy", &sdk.Quota{BytesInPerSecond: new(uint64(1 << 20))}); err != nil {
		b.Fatal(err)
	}
	h := newHot(b, c)
	var ratios []float64
	for b.Loop() {
		for range rounds {
			stop := flood(b, p.client(b))
			time.Sleep(2 * time.Second) // The burst that the quota allows is over then.
			beside := percentile(h.paced(b, *quotaSamples, rate), 99)
			stop()
			alone := percentile(h.paced(b, *quotaSamples, rate), 99)
			b.Logf("%v beside a namespace over its quota, %v alone", beside, alone)
			ratios = append(ratios, beside.Seconds()/alone.Seconds())
		}
	}
	status, err := c.GetQuota(b.Context(), "noisy")
	if err != nil {
		b.Fatal(err)
	}
	var refused uint64
	for _, u := range status.GetBrokers()[0].GetResources() {
		refused += u.GetRefused()
	}
	if refused == 0 {
		b.Fatal("no request was refused, so the namespace was not far over its quota")
	}
	figure(b, median(ratios))
}

// flood appends to eight streams of the namespace "noisy" without pause. stop closes the client.
func flood(b *testing.B, c *sdk.Client) (stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	value := make([]byte, 16<<10)
	_, _ = rand.Read(value) // It never fails.
	var producers sync.WaitGroup
	for i := range 8 {
		producers.Go(func() {
			p := c.Producer(fmt.Sprint("noisy/", i))
			for ctx.Err() == nil {
				if err := p.AppendAsync(ctx, sdk.Record{Value: value}, nil); err != nil && ctx.Err() == nil {
					b.Error(err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		producers.Wait()
		_ = c.Close() // It reports the records that were still waiting.
	}
}
