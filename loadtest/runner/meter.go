package runner

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// histogram holds latencies.
type histogram struct{ *hdrhistogram.Histogram }

const longest = 30 * 24 * time.Hour

func newHistogram() histogram { return histogram{hdrhistogram.New(1, int64(longest), 3)} }

func (h histogram) add(d time.Duration, n int64) {
	_ = h.RecordValues(int64(min(max(d, 0), longest)), n) // fails only out of range
}

func (h histogram) at(percent float64) time.Duration {
	if h.TotalCount() == 0 {
		return 0
	}
	return time.Duration(h.ValueAtPercentile(percent))
}

func (h histogram) summary() Latency {
	if h.TotalCount() == 0 {
		return Latency{}
	}
	l := Latency{Count: h.TotalCount(), Mean: time.Duration(h.Mean()), P50: h.at(50), P90: h.at(90), P99: h.at(99), P999: h.at(99.9), Max: time.Duration(h.Max())}
	// Eight points to each further nine, as far as there are records to tell.
	for nines := 0.125; nines <= math.Log10(float64(l.Count)); nines += 0.125 {
		percent := 100 * (1 - math.Pow(10, -nines))
		l.Curve = append(l.Curve, Percentile{percent, h.at(percent)})
	}
	return l
}

// counter counts records as they pass. One goroutine writes at a time; any may read.
type counter struct {
	records, bytes atomic.Uint64
	last           atomic.Int64 // when the newest passed
}

func (c *counter) add(records, bytes uint64) {
	c.records.Add(records)
	c.bytes.Add(bytes)
}

// tally is the sum of some counters at one moment.
type tally struct {
	records, bytes uint64
	last           time.Duration
}

func (t *tally) add(c *counter) {
	t.records += c.records.Load()
	t.bytes += c.bytes.Load()
	t.last = max(t.last, time.Duration(c.last.Load()))
}

func (t tally) since(before tally, took time.Duration) Throughput {
	records, bytes := t.records-before.records, t.bytes-before.bytes
	if records == 0 || took <= 0 {
		return Throughput{}
	}
	return Throughput{records, bytes, float64(records) / took.Seconds(), float64(bytes) / took.Seconds()}
}

// reading is a load's counters at one moment.
type reading struct {
	at                          time.Duration
	appended, consumed, scanned tally
}
