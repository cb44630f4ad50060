package runner

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
)

// null acknowledges at once, and keeps only the last stamp of its one producer. From that it
// makes the records up again for the read-back, at the price of one more checksum each.
type null struct {
	fake
	last verify.Stamp
	size int
}

type nullProducer struct {
	*null
	answer func(uint64, driver.Answer)
}

func (n *null) Connect(context.Context) (driver.Client, error) { return n, nil }

func (n *null) Producer(_ context.Context, _ driver.Stream, o driver.ProducerOptions) (driver.Producer, error) {
	return nullProducer{n, o.Answer}, nil
}

func (p nullProducer) Send(_ context.Context, first uint64, records []driver.Record) {
	p.last, _ = verify.Open(records[len(records)-1].Value)
	p.size = len(records[0].Value)
	for n := first; n <= p.last.Sequence; n++ {
		p.answer(n, driver.Answer{Outcome: driver.Acked, At: driver.Position{Offset: n}})
	}
}

func (n *null) Read(_ context.Context, _ driver.Stream, _ bool, each func(driver.Position, []byte)) error {
	stamp, value := n.last, make([]byte, n.size)
	for stamp.Sequence = range n.last.Sequence + 1 {
		stamp.Seal(value)
		each(driver.Position{Offset: stamp.Sequence}, value)
	}
	return nil
}

func runNull(t testing.TB, records, size, rate int) *Result {
	r := mustRun(t, &null{}, fmt.Sprintf("loads: [{producers: 1, records: %d, size: %d, rate: %d}]", records, size, rate))
	if !r.Verdict.OK() {
		t.Fatal(r.Verdict.String())
	}
	return r
}

// BenchmarkNull is what the runner itself takes to make, send, settle and verify a record.
func BenchmarkNull(b *testing.B) {
	for _, size := range []int{100, 1 << 10, 64 << 10} {
		b.Run(fmt.Sprint(size, "B"), func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(int64(size))
			b.ReportMetric(runNull(b, b.N, size, 0).Loads[0].Appended.RecordsPerSecond, "sent/s")
		})
	}
}

// BenchmarkPace is how late records are sent, and what keeping the pace costs.
func BenchmarkPace(b *testing.B) {
	for _, rate := range []int{1000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint(rate), func(b *testing.B) {
			r := runNull(b, b.N, 1<<10, rate)
			b.ReportMetric(float64(r.Loads[0].SendLag.P50.Microseconds()), "p50-lag-µs")
			b.ReportMetric(float64(r.Loads[0].SendLag.P99.Microseconds()), "p99-lag-µs")
			b.ReportMetric(r.Runner.CPUSeconds/r.Seconds, "cores")
		})
	}
}

func TestNothingIsAllocatedForARecord(t *testing.T) {
	cost := func(records int) (objects, bytes int) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		synctest.Test(t, func(t *testing.T) { runNull(t, records, 1<<10, 0) }) // no time passes, so nothing is sampled
		runtime.ReadMemStats(&after)
		return int(after.Mallocs - before.Mallocs), int(after.TotalAlloc - before.TotalAlloc)
	}
	const more = 300_000
	objects, bytes := cost(1000)
	if o, b := cost(1000 + more); o-objects > more/100 || b-bytes > more {
		t.Errorf("%d more records took %d more objects of %d bytes", more, o-objects, b-bytes)
	}
}
