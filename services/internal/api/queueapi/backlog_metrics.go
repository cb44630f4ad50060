package queueapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/replica"
)

// maxLagSeries is the number of groups, and of queues, that one broker exports by name.
const maxLagSeries = 1000

// backlogMetrics exports this broker's part of the backlogs of groups and queues. They do not depend on members or
// workers, so they keep growing when those have all stopped.
type backlogMetrics struct {
	survey           *backlogSurvey
	lag, dead, stale *prometheus.Desc
	restored         *prometheus.Desc
	queue            [len(queueGauges{})]*prometheus.Desc
}

// queueGauges are the values of one queue. Those from oldestReadyGauge on are maxima, and the others are sums.
type queueGauges [probingGauge + 1]float64

const (
	readyGauge = iota
	blockedGauge
	runningGauge
	retryingGauge
	delayedGauge
	oldestReadyGauge
	pausedGauge
	probingGauge
)

func gaugesOf(st *queue.ShardStatus, now meta.Micros) queueGauges {
	g := queueGauges{
		readyGauge: float64(st.Ready()), runningGauge: float64(st.Leased), retryingGauge: float64(st.Retrying), delayedGauge: float64(st.Delayed - st.Retrying),
		blockedGauge: float64(st.Blocked),
	}
	if st.OldestReady != 0 && st.OldestReady < now {
		g[oldestReadyGauge] = float64(now-st.OldestReady) / 1e6
	}
	if st.Settings.Paused == queue.On || st.PausedByRestore {
		g[pausedGauge] = 1
	}
	if st.ProbingUntil != 0 {
		g[probingGauge] = 1
	}
	return g
}

func (g queueGauges) plus(o queueGauges) queueGauges {
	for i := range g {
		if i < oldestReadyGauge {
			g[i] += o[i]
		} else {
			g[i] = max(g[i], o[i])
		}
	}
	return g
}

func newBacklogMetrics(c *state) *backlogMetrics {
	labels := []string{"namespace", "group"}
	ofQueue := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"namespace", "stream", "group"}, nil)
	}
	return &backlogMetrics{
		survey: &backlogSurvey{backlogIndex: backlogIndex{state: c, streams: map[string]*indexedStream{}}},
		lag: prometheus.NewDesc("varve_group_lag_records",
			"Records that a consumer group or queue has yet to process, in the shards that this broker reports. Groups beyond the 1,000 with the most lag are added up under empty labels.",
			labels, nil),
		dead: prometheus.NewDesc("varve_queue_dead_letter_records",
			"Dead letters of the queues whose first shard this broker reports. Queues beyond the 1,000 with the most are added up under empty labels.",
			labels, nil),
		stale: prometheus.NewDesc("varve_backlog_stale_streams", "Streams whose figures of groups and queues may be old or missing in this scrape.", nil, nil),
		restored: prometheus.NewDesc("varve_push_paused_by_restore_queues",
			"Pushes that a restore or an undelete has paused, in the shards that this broker reports.", nil, nil),
		queue: [...]*prometheus.Desc{
			readyGauge:       ofQueue("varve_queue_ready_jobs", "Jobs that wait for a worker. Add up all brokers."),
			blockedGauge:     ofQueue("varve_queue_blocked_jobs", "Jobs that wait for a started job with the same key. Add up all brokers."),
			runningGauge:     ofQueue("varve_queue_running_jobs", "Jobs that workers hold. Add up all brokers."),
			retryingGauge:    ofQueue("varve_queue_retrying_jobs", "Jobs that wait after a failed attempt. Add up all brokers."),
			delayedGauge:     ofQueue("varve_queue_delayed_jobs", "Jobs that are not due yet and have not failed. Add up all brokers."),
			oldestReadyGauge: ofQueue("varve_queue_oldest_ready_seconds", "How long the oldest ready or blocked job has waited, or 0. Take the maximum of all brokers."),
			pausedGauge:      ofQueue("varve_queue_paused", "1 if the queue is paused. Take the maximum of all brokers."),
			probingGauge:     ofQueue("varve_queue_probing", "1 if the queue only probes, because all of its jobs fail. Take the maximum of all brokers."),
		},
	}
}

// Describe implements [prometheus.Collector].
func (m *backlogMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range append(m.queue[:], m.lag, m.dead, m.stale, m.restored) {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *backlogMetrics) Collect(out chan<- prometheus.Metric) {
	m.survey.refresh()
	out <- prometheus.MustNewConstMetric(m.restored, prometheus.GaugeValue, float64(len(m.survey.restoredPushes())))
	lags, dead, queues := map[group.Name]uint64{}, map[group.Name]uint64{}, map[queueLabels]queueGauges{}
	counted, now := map[shardGroup]bool{}, m.survey.broker.DueClock()
	addLag := func(source meta.StreamName, of shardGroup, lag uint64) { // The first figure is the best.
		if !counted[of] {
			counted[of] = true
			lags[group.Name{Namespace: source.Namespace, Group: of.group}] += lag
		}
	}
	m.survey.broker.GroupLags(func(id meta.ShardID, p *replica.Position, lag uint64) {
		addLag(id.Stream, shardGroup{id, p.Group}, lag)
	})
	stale := m.survey.readings(func(source meta.StreamName, id meta.ShardID, r *shardReading) {
		if id.Stream.Internal() && id.Shard != redrivenShard {
			for name, st := range r.queues {
				dead[group.Name{Namespace: source.Namespace, Group: name}] += st.Unfinished
			}
			return
		}
		for name, lag := range r.lags {
			addLag(source, shardGroup{id, name}, lag)
		}
		for name, st := range r.queues {
			addLag(source, shardGroup{id, name}, st.Unfinished)
			labels := queueLabels{source.Namespace, source.Name, name}
			queues[labels] = queues[labels].plus(gaugesOf(&st, now))
			if id.Shard == 0 { // A queue without dead letters has the series too.
				dead[group.Name{Namespace: source.Namespace, Group: name}] += 0
			}
		}
	})
	collectLargest(out, m.lag, lags)
	collectLargest(out, m.dead, dead)
	foldQueues(queues)
	for labels, g := range queues {
		for i, desc := range m.queue {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, g[i], labels[:]...)
		}
	}
	out <- prometheus.MustNewConstMetric(m.stale, prometheus.GaugeValue, float64(stale))
}

// queueLabels are the namespace, the stream and the group.
type queueLabels [3]string

// foldQueues combines the queues with the least work under empty labels.
func foldQueues(queues map[queueLabels]queueGauges) {
	if len(queues) <= maxLagSeries {
		return
	}
	work := func(l queueLabels) float64 {
		g := queues[l]
		return g[readyGauge] + g[blockedGauge] + g[runningGauge] + g[retryingGauge]
	}
	names := slices.SortedFunc(maps.Keys(queues), func(a, b queueLabels) int { return cmp.Or(cmp.Compare(work(b), work(a)), slices.Compare(a[:], b[:])) })
	var rest queueGauges
	for _, name := range names[maxLagSeries:] {
		g := queues[name]
		if g[pausedGauge] != 0 { // It must neither raise nor silence an alert for the others.
			g[pausedGauge], g[oldestReadyGauge] = 0, 0
		}
		rest = rest.plus(g)
		delete(queues, name)
	}
	queues[queueLabels{}] = rest
}

func collectLargest(out chan<- prometheus.Metric, desc *prometheus.Desc, values map[group.Name]uint64) {
	names := slices.SortedFunc(maps.Keys(values), func(a, b group.Name) int { return cmp.Or(cmp.Compare(values[b], values[a]), a.Compare(b)) })
	if len(names) > maxLagSeries {
		for _, name := range names[maxLagSeries:] {
			values[group.Name{}] += values[name]
		}
		names = append(names[:maxLagSeries], group.Name{})
	}
	for _, name := range names {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(values[name]), name.Namespace, name.Group)
	}
}
