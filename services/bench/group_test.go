package bench

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
	"github.com/varve-io/varve/sdk"
)

// BenchmarkGroupRead is the row group-read: the rate at which one member of a new group gets the
// records of a stream, from before it joins, against a plain read. It is the lower of the ratios
// for one shard and for four.
func BenchmarkGroupRead(b *testing.B) {
	const records, size = 1_000_000, 100
	c := startServer(b, b.TempDir(), nil).client(b)
	for b.Loop() {
		var figures []float64
		for _, shards := range []uint32{1, 4} {
			stream := fmt.Sprint("bench/shards-", shards)
			if _, err := c.CreateStream(b.Context(), stream, sdk.CreateOptions{Shards: shards}); err != nil {
				b.Fatal(err)
			}
			for shard := range shards {
				produce(b, c, stream, records/int(shards)-1, size, sdk.ProducerOptions{Shard: &shard})
			}
			var ratios []float64
			for i := range pairs.Count(15) {
				group := timeRecords(b, records, c.Group(stream, fmt.Sprint("g", shards, "-", i)).Records(b.Context()))
				plain := timeRecords(b, records, c.Read(b.Context(), stream, sdk.FromStart(), sdk.Follow()))
				ratios = append(ratios, plain.Seconds()/group.Seconds())
				b.Logf("%d shards: %v through a group, %v plain", shards, group, plain)
			}
			figures = append(figures, median(ratios))
		}
		b.Logf("one shard %.3f, four shards %.3f", figures[0], figures[1])
		figure(b, min(figures[0], figures[1]))
	}
}

// timeRecords returns how long it takes to get n records.
func timeRecords[R any](b *testing.B, n int, records func(func(R, error) bool)) (took time.Duration) {
	began := time.Now()
	for _, err := range records {
		if err != nil {
			b.Fatal(err)
		}
		if n--; n == 0 {
			took = time.Since(began)
			break
		}
	}
	return took
}

// BenchmarkGroupPause is the row group-pause: the longest time without a record in a shard that
// stays with its member while another member joins and leaves, against the longest in an equally
// long time in which no member does. Every shard gets a record each millisecond.
func BenchmarkGroupPause(b *testing.B) {
	const stream, shards, rounds, window = "bench/pause", 4, 21, 300 * time.Millisecond
	p := startServer(b, b.TempDir(), nil)
	c, other := p.client(b), p.client(b)
	if _, err := c.CreateStream(b.Context(), stream, sdk.CreateOptions{Shards: shards}); err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(b.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	producer := p.client(b).Producer(stream, sdk.ProducerOptions{Partitioner: sdk.ByRecordShard})
	background.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			for shard := range uint32(shards) {
				_ = producer.AppendAsync(ctx, sdk.Record{Shard: shard}, nil) // A failure shows as a pause.
			}
		}
	})

	var mu sync.Mutex
	var last [shards]time.Time
	var longest [shards]time.Duration
	moved := map[uint32]bool{}
	stays := c.Group(stream, "g", sdk.GroupOptions{OnRevoked: func(_ context.Context, revoked []sdk.Shard) {
		mu.Lock()
		defer mu.Unlock()
		for _, s := range revoked {
			moved[s.Number] = true
		}
	}})
	background.Go(func() {
		for r, err := range stays.Records(ctx) {
			if err == nil {
				mu.Lock()
				longest[r.Shard], last[r.Shard] = max(longest[r.Shard], time.Since(last[r.Shard])), time.Now()
				mu.Unlock()
			}
		}
	})
	// measure returns the longest pause, during one window, of the shards that have not moved.
	measure := func(during func(), wantMoved int) (pause time.Duration) {
		mu.Lock()
		clear(longest[:])
		clear(moved)
		mu.Unlock()
		end := time.After(window)
		during()
		<-end
		mu.Lock()
		defer mu.Unlock()
		if len(moved) != wantMoved {
			b.Fatalf("%d shards moved, want %d", len(moved), wantMoved)
		}
		for shard := range uint32(shards) {
			if !moved[shard] {
				pause = max(pause, longest[shard], time.Since(last[shard]))
			}
		}
		return pause
	}
	joinAndLeave := func() { timeRecords(b, 20, other.Group(stream, "g").Records(ctx)) }
	time.Sleep(time.Second)
	for b.Loop() {
		var busy, quiet []time.Duration
		for range rounds {
			busy = append(busy, measure(joinAndLeave, shards/2))
			time.Sleep(window / 3) // The shards that moved have come back by then.
			quiet = append(quiet, measure(func() {}, 0))
		}
		b.Logf("longest pause: %v while a member joins and leaves, %v otherwise", median(busy), median(quiet))
		figure(b, median(busy).Seconds()/median(quiet).Seconds())
	}
}
