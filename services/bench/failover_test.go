package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/sdk"
)

// Of the brokers' leases and the catalog's elections; they bound how long a shard may be
// without a leader.
const (
	lease    = 4 * time.Second
	election = time.Second
)

// failover: the longest of three times that a shard takes no appends after SIGKILL of its
// leader, against a broker's lease and one second; the catalog's leader lives.
func BenchmarkFailover(b *testing.B) { failover(b, false, lease+time.Second) }

// failover-catalog: the same where that broker has the catalog's leader too. A new one
// begins every lease anew.
func BenchmarkFailoverCatalog(b *testing.B) { failover(b, true, 2*lease+2*election) }

func failover(b *testing.B, both bool, most time.Duration) {
	c := startCluster(b, 3)
	client := dial(b, c.all)
	for b.Loop() {
		ratios := make([]float64, pairs.Count(6))
		for i := range ratios {
			for kill := range 3 {
				gap := c.loseLeader(client, fmt.Sprint("bench/", i, "-", kill), both)
				b.Logf("no appends for %v, of %v", gap, most)
				ratios[i] = max(ratios[i], gap.Seconds()/most.Seconds())
			}
		}
		pairs.Report(b, pairs.Figure, ratios)
	}
}

// loseLeader kills the leader of a stream that is appended to, and returns for how long
// nothing was acknowledged.
func (c *cluster) loseLeader(client *sdk.Client, prefix string, both bool) time.Duration {
	stream, leader := "", 0
	for i := 0; stream == ""; i++ {
		candidate := fmt.Sprintf("%s-%d", prefix, i)
		if _, err := client.Producer(candidate).Append(c.b.Context(), sdk.Record{Value: []byte("first")}); err != nil {
			c.b.Fatal(err)
		}
		leader = c.leader(client, candidate)
		if (metric(c.b, c.CatalogURL(leader), "etcd_server_is_leader") == 1) == both {
			stream = candidate
		}
	}
	ctx, stop := context.WithCancel(c.b.Context())
	defer stop()
	p, last, longest := client.Producer(stream), time.Now(), time.Duration(0)
	var appending sync.WaitGroup
	var killed, after atomic.Int64
	appending.Go(func() {
		for ctx.Err() == nil {
			if _, err := p.Append(ctx, sdk.Record{Value: []byte("another")}); err != nil {
				if ctx.Err() == nil {
					c.b.Error(err)
				}
				return
			}
			now := time.Now()
			longest, last = max(longest, now.Sub(last)), now
			after.Add(killed.Load())
		}
	})
	time.Sleep(time.Second)
	c.Brokers[leader].Kill()
	killed.Store(1)
	for after.Load() < 100 && ctx.Err() == nil && !c.b.Failed() {
		time.Sleep(10 * time.Millisecond)
	}
	stop()
	appending.Wait()
	c.start(leader)
	return longest
}

// restart-errors: what producers, a reader and single calls see of a planned restart of
// each broker in turn.
func BenchmarkRestartErrors(b *testing.B) {
	c := startCluster(b, 3)
	client := dial(b, c.all)
	for b.Loop() {
		ctx, stop := context.WithCancel(b.Context())
		var errors, acked, read atomic.Int64
		failed := func(what string, err error) {
			if ctx.Err() == nil {
				b.Logf("%s: %v", what, err)
				errors.Add(1)
			}
		}
		var clients sync.WaitGroup
		for i := range 4 {
			stream := fmt.Sprint("bench/restart-", i)
			if _, err := client.Producer(stream).Append(ctx, sdk.Record{}); err != nil {
				b.Fatal(err)
			}
			clients.Go(func() {
				p := client.Producer(stream, sdk.ProducerOptions{DeliveryTimeout: 10 * time.Second})
				for ctx.Err() == nil {
					if _, err := p.Append(ctx, sdk.Record{Value: []byte("one")}); err != nil {
						failed("append", err)
						continue
					}
					acked.Add(1)
				}
			})
			clients.Go(func() {
				for _, err := range client.Tail(ctx, stream) {
					if err != nil {
						failed("read", err)
						return
					}
					read.Add(1)
				}
			})
			clients.Go(func() {
				for ctx.Err() == nil {
					if _, err := client.GetStream(ctx, stream); err != nil {
						failed("get", err)
					}
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
		time.Sleep(time.Second)
		for i, p := range c.Brokers {
			if err := p.Stop(); err != nil {
				b.Error(err)
			}
			c.start(i)
			time.Sleep(time.Second)
		}
		stop()
		clients.Wait()
		b.Logf("%d appends acknowledged, %d records read, %d errors", acked.Load(), read.Load(), errors.Load())
		figure(b, float64(errors.Load()))
	}
}
