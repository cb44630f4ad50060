package bench

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
	launcher "github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// cluster is brokers that share a catalog and a bucket.
type cluster struct {
	*launcher.Cluster
	b   *testing.B
	all string // addresses of the first brokers
}

// startCluster runs brokers that seal segments only on demand, unless told otherwise.
func startCluster(b *testing.B, size int, more ...string) *cluster {
	s := launcher.Plain(launcher.Binary(b), b.TempDir(), size, slices.Concat(onDemand, more)...)
	s.Growable = true
	c := launcher.ForTest(b, s)
	if err := c.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	return &cluster{c, b, c.Servers}
}

func name(broker int) string { return launcher.Name(broker) }

func (c *cluster) start(i int) {
	if err := c.Brokers[i].Up(c.b.Context()); err != nil {
		c.b.Error(err)
	}
}

// leader is the broker that leads a stream's shard.
func (c *cluster) leader(client *sdk.Client, stream string) int {
	d, err := client.DescribeShard(c.b.Context(), sdk.Shard{Stream: stream})
	if err != nil {
		c.b.Fatal(err)
	}
	for i := range c.Brokers {
		if d.GetLeader().GetBroker() == name(i) {
			return i
		}
	}
	c.b.Fatalf("%s has no leader", stream)
	return 0
}

// load has four producers append records of 1 KiB, and returns bytes a second.
func load(b *testing.B, c *sdk.Client, total int) float64 {
	const size = 1 << 10
	streams := []string{"bench/a", "bench/b", "bench/c", "bench/d"}
	var all sync.WaitGroup
	start := time.Now()
	for _, stream := range streams {
		all.Go(func() { produce(b, c, stream, total/size/len(streams), size, sdk.ProducerOptions{}) })
	}
	all.Wait()
	took := time.Since(start)
	for _, stream := range streams {
		if _, err := c.DeleteStream(context.WithoutCancel(b.Context()), stream, 0); err != nil {
			b.Fatal(err)
		}
	}
	return float64(total) / took.Seconds()
}

var roomy = []string{"--wal-budget", fmt.Sprint(1 << 30)}

// quorum-append: records of 1 KiB from four producers to three brokers, acknowledged by a
// quorum, against a third of what a single one takes: three copies share disk and cores.
func BenchmarkQuorumAppend(b *testing.B) {
	total := pairs.Size(128<<20, 1<<20)
	quorum, single := dial(b, startCluster(b, 3, roomy...).all), dial(b, startCluster(b, 1, roomy...).all)
	for range 3 {
		load(b, quorum, total)
		load(b, single, total)
	}
	for b.Loop() {
		report(b, func() float64 { return load(b, quorum, total) }, func() float64 { return load(b, single, total) / 3 })
	}
}

// quorum-tail: the p99 of the time from when a record of 1 KiB was due until a quorum of
// three brokers has it, at half of the highest rate, against that of a write and sync
// beside it. The two sides do not take turns, because the syncs must meet the load that the appends put on the disk.
func BenchmarkQuorumTail(b *testing.B) {
	const size, beat = 1 << 10, time.Millisecond
	lasts, total := pairs.Size(10*time.Second, 200*time.Millisecond), pairs.Size(1<<30, 1<<20)
	c := dial(b, startCluster(b, 3, "--wal-budget", fmt.Sprint(4<<30)).all) // more than a round needs: nothing is archived
	load(b, c, total)
	highest := load(b, c, total)                            // long enough for what the disk can go on with
	perBeat := max(1, int(highest/2*beat.Seconds()/size/4)) // of each producer
	value := make([]byte, size)
	streams := []string{"bench/a", "bench/b", "bench/c", "bench/d"}
	round := func() float64 {
		f := newRaw(b, 64<<20)
		var all sync.WaitGroup
		over := make(chan struct{})
		var mu sync.Mutex
		var appends, syncs []time.Duration
		all.Go(func() {
			for {
				select {
				case <-over:
					return
				case <-time.After(2 * time.Millisecond):
				}
				start := time.Now()
				f.sync(size)
				syncs = append(syncs, time.Since(start))
			}
		})
		var producing sync.WaitGroup
		for _, stream := range streams {
			producing.Go(func() {
				p := c.Producer(stream)
				if _, err := p.Append(b.Context(), sdk.Record{Value: value}); err != nil {
					b.Error(err)
				}
				start := time.Now()
				for due := start; due.Sub(start) < lasts; due = due.Add(beat) {
					time.Sleep(time.Until(due))
					for range perBeat {
						err := p.AppendAsync(b.Context(), sdk.Record{Value: value}, func(_ sdk.Position, err error) {
							mu.Lock()
							defer mu.Unlock()
							if appends = append(appends, time.Since(due)); err != nil {
								b.Error(err)
							}
						})
						if err != nil {
							b.Error(err)
						}
					}
				}
				if err := p.Close(b.Context()); err != nil {
					b.Error(err)
				}
			})
		}
		producing.Wait()
		close(over)
		all.Wait()
		for _, stream := range streams {
			if _, err := c.DeleteStream(b.Context(), stream, 0); err != nil {
				b.Fatal(err)
			}
		}
		b.Logf("%.3g MB/s: p50 %v, p99 %v of an append; p50 %v, p99 %v of a sync", float64(len(appends)*size)/lasts.Seconds()/1e6,
			median(appends), percentile(appends, 99), median(syncs), percentile(syncs, 99))
		return percentile(appends, 99).Seconds() / percentile(syncs, 99).Seconds()
	}
	for b.Loop() {
		ratios := make([]float64, pairs.Count(6))
		for i := range ratios {
			ratios[i] = round()
		}
		pairs.Report(b, pairs.Figure, ratios)
	}
}
