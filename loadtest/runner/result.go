package runner

import (
	"time"

	"github.com/varve-io/varve/loadtest/check"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/usage"
	"github.com/varve-io/varve/loadtest/runner/verify"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// Result is what came of a run. Figures cover the measured part; the verdict covers every
// record, those of preload and warm-up too.
type Result struct {
	Workload workload.Workload  `json:"workload"` // resolved
	System   driver.Description `json:"system"`
	Machine  string             `json:"machine"` // that the runner ran on
	Began    time.Time          `json:"began"`
	Seconds  float64            `json:"seconds"` // measured

	Loads     []LoadResult    `json:"loads"` // in the workload's order
	Faults    []FaultResult   `json:"faults,omitempty"`
	Processes []usage.Process `json:"processes,omitempty"` // under test
	Runner    usage.Process   `json:"runner"`              // with the client library
	Verdict   verify.Verdict  `json:"verdict"`
	Warnings  []string        `json:"warnings,omitempty"`

	History *check.History `json:"-"` // if the workload asks for one
}

// LoadResult is the figures of one load.
type LoadResult struct {
	Name    string `json:"name"`
	Streams int    `json:"streams"` // that were created

	Appended Throughput `json:"appended"` // acknowledged
	Consumed Throughput `json:"consumed"` // of all consumers together
	Scanned  Throughput `json:"scanned"`  // of all scanners together

	// Each counts from when a record was due, or flat out from when it was sent.
	Ack      Latency `json:"ack_latency"`
	EndToEnd Latency `json:"end_to_end_latency"` // until a consumer had it
	SendLag  Latency `json:"send_lag"`           // until it was sent: a part of the other two

	// Missed is how many records were due and never sent, as the system was too far behind.
	Missed uint64 `json:"missed"`

	Timeline []Interval `json:"timeline"`
}

// Throughput is records, and the bytes of their values, over a time.
type Throughput struct {
	Records          uint64  `json:"records"`
	Bytes            uint64  `json:"bytes"`
	RecordsPerSecond float64 `json:"records_per_second"`
	BytesPerSecond   float64 `json:"bytes_per_second"`
}

// Latency is a distribution, to three significant digits.
type Latency struct {
	Count int64         `json:"count"`
	Mean  time.Duration `json:"mean_ns"`
	P50   time.Duration `json:"p50_ns"`
	P90   time.Duration `json:"p90_ns"`
	P99   time.Duration `json:"p99_ns"`
	P999  time.Duration `json:"p999_ns"`
	Max   time.Duration `json:"max_ns"`
	Curve []Percentile  `json:"curve,omitempty"`
}

// Percentile is a point of a distribution.
type Percentile struct {
	Percent float64       `json:"percent"`
	Value   time.Duration `json:"ns"`
}

// Interval is a short stretch of the measured part. Rates are records a second.
type Interval struct {
	Seconds  float64       `json:"seconds"` // at its end
	Appended float64       `json:"appended"`
	Consumed float64       `json:"consumed"`
	Scanned  float64       `json:"scanned"`
	AckP50   time.Duration `json:"ack_p50_ns"` // of the acknowledgements that came in it
	AckP99   time.Duration `json:"ack_p99_ns"`
}

// FaultResult is a fault as it happened, in seconds of the measured part.
type FaultResult struct {
	Fault string  `json:"fault"`
	From  float64 `json:"from_seconds"`
	To    float64 `json:"to_seconds"` // when it was undone
}
