package archive

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/entry"
)

// metrics have no labels for streams, because such a series would outlive its stream.
type metrics struct {
	marks, bytes, merged, failures prometheus.Counter
	throttled                      *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer) metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	m := metrics{
		marks:    counter("varve_archive_marks_total", "Archive marks whose manifest was written."),
		bytes:    counter("varve_archive_bytes_total", "Bytes of new segments in written manifests."),
		merged:   counter("varve_archive_merged_total", "Small segments that were merged into larger ones."),
		failures: counter("varve_archive_failures_total", "Archive rounds that failed and are retried."),
		throttled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_append_throttled_total", Help: "Appends answered with THROTTLED, by cause: unarchivable, backlog, log or replicas.",
		}, []string{"cause"}),
	}
	for _, cause := range []string{"unarchivable", "backlog", "log", "replicas"} {
		m.throttled.WithLabelValues(cause) // A series that starts at 0 shows its first increase.
	}
	r.MustRegister(m.marks, m.bytes, m.merged, m.failures, m.throttled)
	return m
}

// confirmed counts a mark whose manifest was written and confirmed.
func (m *metrics) confirmed(p *entry.MarkPayload) {
	m.marks.Inc()
	m.merged.Add(float64(len(p.Inputs)))
	if p.Segment != nil && len(p.Inputs) == 0 {
		m.bytes.Add(float64(p.Segment.Size))
	}
}
