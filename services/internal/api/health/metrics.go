package health

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
)

const (
	// scrapeWait is how long a scrape waits for a new count of the shards before it uses the last one.
	scrapeWait = 500 * time.Millisecond
	// countTimeout bounds one count of the shards.
	countTimeout = 2 * time.Minute
	// restFactor times the duration of a count passes before the next one begins, up to
	// maxRest. That keeps the cost of counting small in a cluster with very many shards.
	restFactor = 4
	maxRest    = time.Minute
	// A count that found every shard healthy holds while no broker reports a change, for
	// reusePerShard times the number of shards on this broker, up to maxReuse. Counting takes
	// about a hundredth of that time.
	reusePerShard = 20 * time.Millisecond
	maxReuse      = 10 * time.Minute
)

// Metrics is a Prometheus collector for a [Monitor]. Shards are counted only when the
// metrics are scraped, and only while [Metrics.Run] runs.
type Metrics struct {
	monitor *Monitor
	scrapes chan chan struct{} // each asks for a count, and is closed when the count is done

	// Only Run uses these: the evidence of the last count if it found every shard healthy, and
	// when that count was made.
	healthy *evidence
	counted time.Time

	mu   sync.Mutex
	last *Cluster // nil before the first count and after a failed one
}

// NewMetrics returns the collector for a monitor.
func NewMetrics(m *Monitor) *Metrics {
	return &Metrics{monitor: m, scrapes: make(chan chan struct{})}
}

// Run counts the shards for scrapes until ctx ends.
func (m *Metrics) Run(ctx context.Context) error {
	var next time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case done := <-m.scrapes:
			if began := time.Now(); !began.Before(next) {
				m.count(ctx)
				next = time.Now().Add(min(restFactor*time.Since(began), maxRest))
			}
			close(done)
		}
	}
}

func (m *Metrics) count(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	c, e, err := m.monitor.survey(ctx)
	reuse := min(reusePerShard*time.Duration(m.monitor.opts.Broker.Condition().Shards), maxReuse)
	if err == nil && m.healthy != nil && time.Since(m.counted) < reuse && e.unchangedSince(m.healthy) {
		m.replaceHolds(c.Holds)
		return
	}
	m.healthy = nil
	if err == nil {
		c, err = m.monitor.judgeShards(ctx, c, e, 0)
		if err == nil && c.Offline+c.UnderReplicated+c.Unarchivable == 0 {
			m.healthy, m.counted = e, time.Now()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last = &c; err != nil {
		m.last = nil
	}
}

// replaceHolds updates the part of the last count that does not depend on the health of the shards.
func (m *Metrics) replaceHolds(holds []catalog.Hold) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := *m.last
	c.Holds = holds
	m.last = &c
}

// cluster asks for a new count and returns the newest one.
func (m *Metrics) cluster() *Cluster {
	timeout := time.After(scrapeWait)
	done := make(chan struct{})
	select {
	case m.scrapes <- done:
		select {
		case <-done:
		case <-timeout:
		}
	case <-timeout:
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

// Describe implements prometheus.Collector. It describes nothing, because the set of
// metrics depends on the state of the broker.
func (m *Metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	gauge := func(name, help string, value float64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("varve_"+name, help, nil, nil), prometheus.GaugeValue, value)
	}
	b := m.monitor.opts.Broker
	reasons, _ := m.monitor.Readiness()
	gauge("ready", "1 if /readyz reports that the broker is ready.", number(len(reasons) == 0))

	m.monitor.collectLimits(out)
	gauge("shards_led", "Shards that this broker serves as their leader.", float64(b.Leading()))

	self, _ := b.Identity()
	log, timeToFull := b.LogCondition(), math.Inf(1)
	if f := forecast(self.Broker, log); f.Broker != "" {
		timeToFull = f.TimeToFull.Seconds()
	}
	gauge("wal_used_ratio", "Use of the part of the log that appends can fill. At 1, appends that need this log stop.", log.UsedRatio())
	gauge("wal_time_to_full_seconds", "How long the log would take appends at the present rate if the bucket failed now.", timeToFull)

	var lag time.Duration
	unarchivable := 0
	for _, a := range b.Archiver().States() {
		if lag = max(lag, a.Lag); a.Err != nil {
			unarchivable++
		}
	}
	gauge("archive_lag_seconds", "Age of the oldest unarchived record in the shards that this broker leads.", lag.Seconds())

	var c *Cluster
	switch cutOff, f := b.Condition().CutOff, b.Fitness(); {
	case f.Sidelined() && (cutOff || f.Own().Unreachable()):
		// This broker would count the shards that the others serve as offline. They report the true counts.
	case cutOff:
		// Without the catalog there is no view of the cluster, and the last count would hide the outage.
		c = &Cluster{Offline: b.NotServing(), Unarchivable: unarchivable}
	default:
		c = m.cluster()
	}
	if c != nil {
		gauge("shards_offline", "Shards of the cluster that have no quorum, no working leader or no space in the log.", float64(c.Offline))
		gauge("shards_under_replicated", "Shards of the cluster that have fewer working replicas than they should.", float64(c.UnderReplicated))
		gauge("shards_unarchivable", "Shards of the cluster that cannot be archived or have lost objects.", float64(c.Unarchivable))
		collectHolds(out, c.Holds)
	}

	member, embedded := m.monitor.opts.CatalogMember()
	gauge("catalog_has_leader", "1 if the catalog has a leader that this broker can reach.", number(member.HasLeader || !embedded && !b.Condition().CutOff))
	if embedded {
		gauge("catalog_is_leader", "1 if this broker's member leads the catalog.", number(member.IsLeader))
		gauge("catalog_voters", "Members of the catalog that vote, whether they run or not.", float64(member.Voters))
		gauge("catalog_size_bytes", "Size of the catalog's data file on this broker.", float64(member.Bytes))
		gauge("catalog_used_bytes", "Bytes of the catalog's data file that are in use.", float64(member.UsedBytes))
		gauge("catalog_quota_bytes", "Bytes in use at which the catalog refuses new streams.", float64(member.Quota))
	}
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
