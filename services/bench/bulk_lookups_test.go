package bench

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/sdk"
)

var (
	lookupTableBytes = flag.Int("lookup-table-bytes", 512<<20, "size of the table in BenchmarkBulkTableLoad and BenchmarkBulkTableList")
	lookupStreams    = flag.Int("lookup-streams", 1000, "streams of BenchmarkBulkStreamList")
)

// coldServer is a server whose streams hibernate in MinIO.
type coldServer struct {
	*process
	objects *objects
}

// newColdServer calls fill, and waits until only the bucket has the records.
func newColdServer(b *testing.B, fill func(*sdk.Client)) coldServer {
	o := newObjects(b)
	p := startServer(b, b.TempDir(), o.Env(), "--objects", o.url, "--segment-size", "64MiB", "--segment-age", "1s", "--hibernate-after", "2s")
	fill(p.client(b))
	for deadline := time.Now().Add(2 * time.Minute); p.metric(b, "varve_shards") > 0; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.Fatal("the shards did not hibernate")
		}
	}
	p.AddFlags("--hibernate-after", "1h", "--cache-disk", "0") // The disk's cache would outlast a restart.
	return coldServer{p, o}
}

// compare reports the rate of an operation behind a store with 40 ms of latency and 80 MB/s per
// connection, against its rate behind the same proxy without limits. Each run has a new process.
func (s coldServer) compare(b *testing.B, prepare func(*sdk.Client) (run func())) {
	measure := func(trouble front.Trouble) (seconds float64, requests int) {
		s.objects.front.Disturb(front.Trouble{})
		if err := s.Stop(); err != nil {
			b.Fatal(err)
		}
		if err := s.Up(b.Context()); err != nil {
			b.Fatal(err)
		}
		client := s.client(b)
		defer func() { _ = client.Close() }()
		run := prepare(client)
		s.objects.front.Disturb(trouble)
		began := time.Now()
		run()
		return time.Since(began).Seconds(), len(s.objects.front.Between(began, time.Now()))
	}
	for b.Loop() {
		ratios := make([]float64, 3)
		for i := range ratios {
			throttled, requests := measure(front.Trouble{Delay: 40 * time.Millisecond, Rate: 80e6})
			free, _ := measure(front.Trouble{})
			ratios[i] = free / throttled
			b.Logf("pair %d: %.3f s and %d requests against %.3f s: %.3f", i+1, throttled, requests, free, ratios[i])
		}
		figure(b, median(ratios))
	}
}

const coldTableName = "bench/table"

// newColdTable stores values of 4 KiB, whose keys are in a random order.
func newColdTable(b *testing.B) coldServer {
	return newColdServer(b, func(c *sdk.Client) {
		if _, err := c.CreateTable(b.Context(), coldTableName); err != nil {
			b.Fatal(err)
		}
		p, value := c.Producer(coldTableName), make([]byte, 4<<10)
		for _, i := range rand.Perm(*lookupTableBytes / len(value)) {
			if err := p.AppendAsync(b.Context(), sdk.Record{Key: fmt.Appendf(nil, "%08d", i), Value: value}, nil); err != nil {
				b.Fatal(err)
			}
		}
		if err := p.Close(b.Context()); err != nil {
			b.Fatal(err)
		}
	})
}

// loadColdTable makes the server build the table's index.
func loadColdTable(b *testing.B, c *sdk.Client) *sdk.Table {
	table, err := c.Table(b.Context(), coldTableName)
	if err == nil {
		_, err = table.Get(b.Context(), "00000000")
	}
	if err != nil {
		b.Fatal(err)
	}
	return table
}

// bulk-table-load: the first get of a table that is in the bucket.
func BenchmarkBulkTableLoad(b *testing.B) {
	newColdTable(b).compare(b, func(c *sdk.Client) func() { return func() { loadColdTable(b, c) } })
}

// bulk-table-list: a list of 1,000 keys whose values are spread over such a table.
func BenchmarkBulkTableList(b *testing.B) {
	newColdTable(b).compare(b, func(c *sdk.Client) func() {
		table := loadColdTable(b, c)
		return func() {
			keys := 0
			for _, err := range table.List(b.Context(), "00000") {
				if keys++; err != nil {
					b.Fatal(err)
				}
			}
			if keys != 1000 {
				b.Fatalf("listed %d keys, want 1000", keys)
			}
		}
	})
}

// bulk-stream-list: the first list of small, hibernating streams with their figures.
//
// Most of its time goes to the round trips that find the index of the packs.
func BenchmarkBulkStreamList(b *testing.B) {
	s := newColdServer(b, func(c *sdk.Client) {
		var appends errgroup.Group
		appends.SetLimit(32)
		for i := range *lookupStreams {
			appends.Go(func() error {
				_, err := c.Append(b.Context(), fmt.Sprint("bench/small-", i), []sdk.Record{{Value: []byte("one")}})
				return err
			})
		}
		if err := appends.Wait(); err != nil {
			b.Fatal(err)
		}
	})
	s.compare(b, func(c *sdk.Client) func() {
		return func() {
			records := 0
			for stream, err := range c.ListStreamStats(b.Context(), "bench", "") {
				if err != nil {
					b.Fatal(err)
				}
				records += int(stream.GetContents().GetRecords())
			}
			if records != *lookupStreams {
				b.Fatalf("the streams have %d records, want %d", records, *lookupStreams)
			}
		}
	})
}
