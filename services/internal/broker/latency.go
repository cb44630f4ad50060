package broker

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/varve-io/varve/services/internal/replica"
)

// appendLatency measures the time from the arrival of a batch at its leader to its acknowledgement.
type appendLatency struct {
	origin                  time.Time
	leader, quorum, archive prometheus.Observer
}

func newAppendLatency(metrics prometheus.Registerer) *appendLatency {
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "varve_append_seconds", Help: "Time from the arrival of a batch at its leader to its acknowledgement, by acknowledgement level.",
		Buckets: prometheus.ExponentialBuckets(125e-6, 2, 19),
	}, []string{"ack"})
	metrics.MustRegister(seconds)
	return &appendLatency{time.Now(), seconds.WithLabelValues("leader"), seconds.WithLabelValues("quorum"), seconds.WithLabelValues("archive")}
}

// now reads only the monotonic clock, which is cheaper than time.Now.
func (l *appendLatency) now() time.Duration { return time.Since(l.origin) }

// observe records an acknowledged batch. No client waits for a batch of level None.
func (l *appendLatency) observe(level replica.Level, began time.Duration) {
	switch level {
	case replica.Leader:
		l.leader.Observe((l.now() - began).Seconds())
	case replica.Quorum:
		l.quorum.Observe((l.now() - began).Seconds())
	case replica.Archive:
		l.archive.Observe((l.now() - began).Seconds())
	}
}

// Latencies is a histogram: the number of batches in each range of latencies, by the range's upper
// bound. The last range also counts all slower batches.
type Latencies map[time.Duration]uint64

// QuorumLatencies counts the batches that this broker has acknowledged at level Quorum since it started.
func (b *Broker) QuorumLatencies() Latencies {
	var m dto.Metric
	_ = b.events.latency.quorum.(prometheus.Metric).Write(&m) // A histogram's Write cannot fail.
	out, below, bound := Latencies{}, uint64(0), time.Duration(0)
	for _, bucket := range m.GetHistogram().GetBucket() {
		bound = time.Duration(bucket.GetUpperBound() * float64(time.Second)).Round(time.Microsecond)
		out[bound], below = bucket.GetCumulativeCount()-below, bucket.GetCumulativeCount()
	}
	out[bound] += m.GetHistogram().GetSampleCount() - below
	return out
}

// Since returns the batches that were counted after an earlier histogram, without empty ranges.
func (l Latencies) Since(earlier Latencies) Latencies {
	out := Latencies{}
	for bound, n := range l {
		if n > earlier[bound] {
			out[bound] = n - earlier[bound]
		}
	}
	return out
}
