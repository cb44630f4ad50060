package bench

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

var tableKeys = flag.Int("table-keys", 1_000_000, "keys of BenchmarkTableFailover")

// table-failover: the time of the first get after a table's leader was killed, against the time
// to read the whole stream from the new leader. The table has a million keys with values of 100
// bytes. Both times begin when the shard has a leader again, so neither includes the election.
func BenchmarkTableFailover(b *testing.B) {
	const stream = "bench/table"
	c := startCluster(b, 3, roomy...)
	ctx, client := b.Context(), dial(b, c.all)
	table, err := client.CreateTable(ctx, stream)
	if err != nil {
		b.Fatal(err)
	}
	key := func(i int) string { return fmt.Sprintf("key-%012d", i) }
	p, value := client.Producer(stream), make([]byte, 100)
	for _, i := range rand.Perm(*tableKeys) {
		if err := p.AppendAsync(ctx, sdk.Record{Key: []byte(key(i)), Value: value}, nil); err != nil {
			b.Fatal(err)
		}
	}
	if err := p.Close(ctx); err != nil {
		b.Fatal(err)
	}
	round := func() float64 {
		leader := c.leader(client, stream)
		c.Brokers[leader].Kill()
		if _, err := client.CheckTail(ctx, sdk.Shard{Stream: stream}); err != nil {
			b.Fatal(err)
		}
		next := dial(b, c.Brokers[c.leader(client, stream)].Options.Address)
		if table, err = next.Table(ctx, stream); err != nil {
			b.Fatal(err)
		}
		began := time.Now()
		if _, err := table.Get(ctx, key(rand.IntN(*tableKeys))); err != nil {
			b.Fatal(err)
		}
		get, records := time.Since(began), 0
		began = time.Now()
		for _, err := range next.Read(ctx, stream, sdk.FromStart()) {
			if records++; err != nil {
				b.Fatal(err)
			}
		}
		read := time.Since(began)
		if records != *tableKeys {
			b.Fatalf("read %d records, want %d", records, *tableKeys)
		}
		b.Logf("first get %v, read %v", get, read)
		c.start(leader)
		return get.Seconds() / read.Seconds()
	}
	for b.Loop() {
		figure(b, median([]float64{round(), round(), round(), round(), round()}))
	}
}
