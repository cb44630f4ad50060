package bench

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// idle-cpu: percent of a core that the busiest of three brokers takes beyond what it took
// before, once 10,000 streams with three copies and a record each lie idle.
func BenchmarkIdleCPU(b *testing.B) {
	const streams, writers, rests = 10_000, 64, 20 * time.Second
	c := startCluster(b, 3)
	client := dial(b, c.all)
	used := func() (all [3]float64) {
		time.Sleep(rests / 2) // until what was begun is done
		for i := range all {
			all[i] = -c.metric(i, "process_cpu_seconds_total")
		}
		time.Sleep(rests)
		for i := range all {
			all[i] = (all[i] + c.metric(i, "process_cpu_seconds_total")) / rests.Seconds() * 100
		}
		return all
	}
	for b.Loop() {
		before := used()
		start := time.Now()
		var writing sync.WaitGroup
		for w := range writers {
			writing.Go(func() {
				for i := w; i < streams; i += writers {
					p := client.Producer(fmt.Sprint("bench/idle-", i))
					if _, err := p.Append(b.Context(), sdk.Record{Value: []byte("one")}); err != nil {
						b.Error(err)
						return
					}
					if err := p.Close(b.Context()); err != nil {
						b.Error(err)
					}
				}
			})
		}
		writing.Wait()
		b.Logf("%d streams written in %v", streams, time.Since(start))
		after, most := used(), 0.0
		for i := range after {
			b.Logf("%s: %.2f %% with none, %.2f %% with all", name(i), before[i], after[i])
			most = max(most, after[i]-before[i])
		}
		figure(b, most)
	}
}

// fresh-copy: bytes of entries that a new member of a shard is sent, against those that
// aren't in the bucket yet, where that holds 1 GiB.
func BenchmarkFreshCopy(b *testing.B) {
	const archived, tail = 1 << 30, 50 << 20
	more := []string{"--segment-size", "64MiB", "--wal-budget", "4GiB"}
	c := startCluster(b, 3, more...)
	if _, err := c.AddBroker(b.Context()); err != nil {
		b.Fatal(err)
	}
	client := dial(b, c.all)
	const stream = "bench/fresh"
	// rest waits until the archive has what it will take, and says what is left.
	rest := func() (leader int, left float64) {
		leader = c.leader(client, stream)
		for before := -1.0; left != before; {
			before = left
			time.Sleep(3 * time.Second)
			left = c.metric(leader, "varve_wal_live_bytes")
		}
		return leader, left
	}
	for b.Loop() {
		produce(b, client, stream, archived>>10, 1<<10, sdk.ProducerOptions{})
		if _, left := rest(); left < tail { // less than a segment: it stays
			produce(b, client, stream, int(tail-left)>>10, 1<<10, sdk.ProducerOptions{})
		}
		leader, left := rest()
		if left < tail/2 {
			b.Fatalf("%.0f bytes are not in the bucket: want about %d", left, tail)
		}
		c.start(3)
		brokers := []string{name(leader), name((leader + 1) % 3), name(3)}
		if _, err := client.MoveShard(b.Context(), sdk.Shard{Stream: stream}, brokers); err != nil {
			b.Fatal(err)
		}
		sent := c.metric(3, "varve_copied_bytes_total")
		b.Logf("%.1f MB were sent, %.1f MB are not in the bucket", sent/1e6, left/1e6)
		figure(b, sent/left)
	}
}
