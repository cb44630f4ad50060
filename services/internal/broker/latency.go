package broker

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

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
