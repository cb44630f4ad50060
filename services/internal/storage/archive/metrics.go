package archive

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/entry"
)

// metrics have no labels for streams, because such a series would outlive its stream.
type metrics struct {
	marks, bytes, merged, failures prometheus.Counter
	packs, slices, packBytes       prometheus.Counter
	throttled                      *prometheus.CounterVec

	compactions, compactionFailures, compactedRecords, compactedBytes prometheus.Counter
}

func newMetrics(r prometheus.Registerer) metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	m := metrics{
		marks:     counter("varve_archive_marks_total", "Archive marks whose manifest or slice was written."),
		bytes:     counter("varve_archive_bytes_total", "Bytes of new segments in written manifests."),
		merged:    counter("varve_archive_merged_total", "Small segments that were merged into larger ones."),
		failures:  counter("varve_archive_failures_total", "Archive rounds that failed and are retried."),
		packs:     counter("varve_archive_packs_total", "Packs that this broker uploaded for the shards that it leads."),
		slices:    counter("varve_archive_slices_total", "Slices in those packs."),
		packBytes: counter("varve_archive_pack_bytes_total", "Bytes of records and states in those packs."),
		throttled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_append_throttled_total", Help: "Appends answered with THROTTLED, by cause: unarchivable, backlog, log or replicas.",
		}, []string{"cause"}),

		compactions:        counter("varve_compaction_runs_total", "Compactions of a shard that were completed."),
		compactionFailures: counter("varve_compaction_failures_total", "Compactions of a shard that failed and are retried."),
		compactedRecords:   counter("varve_compaction_removed_records_total", "Records that compaction removed."),
		compactedBytes:     counter("varve_compaction_written_bytes_total", "Bytes of compacted segments in written manifests."),
	}
	for _, cause := range []string{"unarchivable", "backlog", "log", "replicas"} {
		m.throttled.WithLabelValues(cause) // A series that starts at 0 shows its first increase.
	}
	r.MustRegister(m.marks, m.bytes, m.merged, m.failures, m.throttled, m.compactions, m.compactionFailures, m.compactedRecords, m.compactedBytes)
	r.MustRegister(m.packs, m.slices, m.packBytes)
	return m
}

// confirmed counts a mark whose manifest was written and confirmed.
func (m *metrics) confirmed(p *entry.MarkPayload) {
	m.marks.Inc()
	switch {
	case p.Segment == nil:
	case p.Compaction != nil:
		m.compactedBytes.Add(float64(p.Segment.Size))
	case len(p.Inputs) > 0:
		m.merged.Add(float64(len(p.Inputs)))
	default:
		m.bytes.Add(float64(p.Segment.Size))
	}
}
