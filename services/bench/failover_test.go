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

// lease is that of a broker. It bounds how long a shard may be without a leader.
const lease = 4 * time.Second

// failover: the longest of three times that a shard takes no appends after SIGKILL of its
// leader, against a broker's lease and one second; the catalog's leader lives.
func BenchmarkFailover(b *testing.B) {
	const most = lease + time.Second
	c := startCluster(b, 3)
	client := dial(b, c.all)
	for b.Loop() {
		ratios := make([]float64, pairs.Count(6))
		for i := range ratios {
			for kill := range pairs.Size(3, 1) {
				gap := c.loseLeader(client, fmt.Sprint("bench/", i, "-", kill))
				b.Logf("no appends for %v, of %v", gap, most)
				ratios[i] = max(ratios[i], gap.Seconds()/most.Seconds())
			}
		}
		pairs.Report(b, pairs.Figure, ratios)
	}
}

// loseLeader kills the leader of a stream that is appended to, and returns for how long
// nothing was acknowledged.
func (c *cluster) loseLeader(client *sdk.Client, prefix string) time.Duration {
	stream, leader := "", 0
	for i := 0; stream == ""; i++ {
		candidate := fmt.Sprintf("%s-%d", prefix, i)
		if _, err := client.Producer(candidate).Append(c.b.Context(), sdk.Record{Value: []byte("first")}); err != nil {
			c.b.Fatal(err)
		}
		leader = c.leader(client, candidate)
		if metric(c.b, c.CatalogURL(leader), "etcd_server_is_leader") != 1 {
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
