package broker

import (
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// events is where a broker's doings become log lines and metrics. Metrics carry
// no stream names: what is kept per stream would outlive it.
type events struct {
	logger  *slog.Logger
	metrics prometheus.Registerer

	peerDrops *peerDrops
	meters    meters
	latency   *appendLatency

	appendBatches, appendRecords, appendBytes, duplicates prometheus.Counter
	refusals                                              *prometheus.CounterVec
	syncs, syncBytes                                      prometheus.Counter
	syncSeconds                                           prometheus.Histogram
	alarms                                                prometheus.Counter
	copied, evictions                                     prometheus.Counter
}

func newEvents(logger *slog.Logger, metrics prometheus.Registerer) *events {
	if metrics == nil {
		metrics = prometheus.NewRegistry()
	}
	count := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_" + name, Help: help})
		metrics.MustRegister(c)
		return c
	}
	vec := func(name, help, label string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "varve_" + name, Help: help}, []string{label})
		metrics.MustRegister(c)
		return c
	}
	e := &events{
		logger: logger, metrics: metrics, peerDrops: newPeerDrops(logger, metrics), latency: newAppendLatency(metrics),
		appendBatches: count("append_batches_total", "Batches stored."),
		appendRecords: count("append_records_total", "Records stored."),
		appendBytes:   count("append_bytes_total", "Bytes of batches stored, as encoded by the clients."),
		duplicates:    count("append_duplicates_total", "Duplicate batches that were acknowledged without being stored again."),
		refusals:      vec("append_refused_total", "Appends refused, by reason.", "reason"),
		syncs:         count("wal_syncs_total", "Group commits that reached the disk."),
		syncBytes:     count("wal_synced_bytes_total", "Bytes that group commits wrote to the disk."),
		copied:        count("copied_bytes_total", "Bytes of entries received from other brokers for the replicas on this broker."),
		evictions:     count("early_hibernations_total", "Shards selected to hibernate early, because the broker held more than --open-shards."),
		alarms:        count("alarms_total", "Unexpected conditions that need an operator. Each is logged as an alarm."),
		syncSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "varve_wal_sync_seconds", Help: "Time of one group commit.",
			Buckets: prometheus.ExponentialBuckets(50e-6, 2, 16),
		}),
	}
	metrics.MustRegister(e.syncSeconds)
	return e
}

func (e *events) appended(bytes int, records int64, duplicate bool) {
	if duplicate {
		e.duplicates.Inc()
		return
	}
	e.appendBatches.Inc()
	e.appendRecords.Add(float64(records))
	e.appendBytes.Add(float64(bytes))
}

func (e *events) refused(err error) { e.refusals.WithLabelValues(reason(err)).Inc() }

// reason is a short, bounded label.
func reason(err error) string {
	var condition *meta.ConditionFailed
	var gap *meta.SequenceGap
	switch {
	case errors.As(err, &condition):
		return "condition"
	case errors.As(err, &gap), errors.Is(err, meta.ErrUnknownWriter):
		return "sequence"
	case errors.Is(err, meta.ErrFenced):
		return "fence"
	case errors.Is(err, meta.ErrProducerFence):
		return "producer-epoch"
	case errors.Is(err, meta.ErrExhausted):
		return "exhausted"
	case errors.Is(err, meta.ErrInvalid):
		return "invalid"
	default:
		return "other"
	}
}

func (e *events) alarm(id meta.ShardID, err error) {
	e.alarms.Inc()
	e.logger.Error("alarm: a shard needs an operator", "shard", id.String(), "error", err)
}

func (e *events) role(id meta.ShardID, st replica.Status) {
	e.logger.Debug("shard", "shard", id.String(), "role", st.Role.String(), "lineage", st.Lineage, "epoch", st.Epoch, "waiting", st.Waiting)
}

// log is what the write-ahead log tells.
func (e *events) log(pressure func(used, budget int64), appending func()) wal.Events {
	return wal.Events{
		Synced: func(bytes int, took time.Duration) {
			appending()
			e.syncs.Inc()
			e.syncBytes.Add(float64(bytes))
			e.syncSeconds.Observe(took.Seconds())
		},
		Pressure: pressure,
		Damaged: func(n wal.ShardNumber, err error) {
			e.alarms.Inc()
			e.logger.Error("alarm: checksum mismatch in the log", "shard number", n, "error", err)
		},
		Cut: func(file string, at wal.Position, bytes int64) {
			e.logger.Info("removed an incomplete write at the end of the log; none of it was acknowledged", "file", file, "position", at, "bytes", bytes)
		},
		Failed: func(err error) {
			e.alarms.Inc()
			e.logger.Error("alarm: the log failed; this broker acknowledges no more appends and stops", "error", err)
		},
	}
}

// collect registers the figures that are read when they are asked for.
func (e *events) collect(b *Broker) {
	gauge := func(name, help string, f func() float64) {
		e.metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "varve_" + name, Help: help}, f))
	}
	counter := func(name, help string, f func() float64) {
		e.metrics.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "varve_" + name, Help: help}, f))
	}
	gauge("shards", "Shards held by this broker.", func() float64 {
		return float64(b.shards.len())
	})
	gauge("wal_budget_bytes", "Maximum size of the log's files.", func() float64 { return float64(b.log.Status().Budget) })
	gauge("wal_files_bytes", "Size of the log's files.", func() float64 { return float64(b.log.Status().Bytes) })
	gauge("wal_used_bytes", "Bytes of log files that hold entries.", func() float64 { return float64(b.log.Status().Used) })
	gauge("wal_live_bytes", "Bytes of entries that are still needed: the archive's lag.", func() float64 { return float64(b.log.Status().Live) })
	counter("store_gets_total", "Successful range reads from the bucket.", func() float64 { return float64(b.opts.Store.Stats().Gets) })
	counter("store_get_bytes_total", "Bytes read from the bucket.", func() float64 { return float64(b.opts.Store.Stats().GetBytes) })
	counter("store_upload_bytes_total", "Bytes of segments uploaded.", func() float64 { return float64(b.opts.Store.Stats().UploadBytes) })
	gauge("store_cache_bytes", "Bytes of blocks in memory.", func() float64 { return float64(b.opts.Store.Stats().CacheBytes) })
	counter("store_cache_hits_total", "Requests for blocks and indexes that were in memory or already being fetched.", func() float64 { return float64(b.opts.Store.Stats().CacheHits) })
	counter("store_cache_misses_total", "Requests for blocks and indexes that were not in memory.", func() float64 { return float64(b.opts.Store.Stats().CacheMisses) })
	gauge("store_disk_cache_bytes", "Bytes of blocks on the disk.", func() float64 { return float64(b.opts.Store.Stats().Disk.Bytes) })
	counter("store_disk_cache_hits_total", "Blocks and indexes that came from the disk.", func() float64 { return float64(b.opts.Store.Stats().Disk.Hits) })
	counter("store_disk_cache_misses_total", "Blocks and indexes that had to come from the bucket.", func() float64 { return float64(b.opts.Store.Stats().Disk.Misses) })
	counter("store_disk_cache_damaged_total", "Blocks and indexes on the disk that were removed after a checksum mismatch.", func() float64 { return float64(b.opts.Store.Stats().Disk.Damaged) })
	counter("store_deleted_total", "Objects deleted as garbage.", func() float64 { return float64(b.opts.Store.Stats().Deleted) })
}
