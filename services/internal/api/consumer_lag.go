package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/group"
	"github.com/varve-io/varve/services/internal/queue"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// maxLagSeries is the number of groups whose lag one broker exports by name.
	maxLagSeries = 1000
	// internalWait is how long a figure waits for the internal stream of a queue. Without an earlier result to
	// fall back on it waits for firstInternalWait, because that stream may have to be read from the bucket.
	internalWait, firstInternalWait = 500 * time.Millisecond, 3 * time.Second
)

// queueCounts are the records in the internal stream of a queue.
type queueCounts struct{ dead, redriven uint64 }

// internalCounts returns what a queue counts toward a shard: everything toward the first. If the internal
// stream does not answer in time, it returns the last result.
func (c *core) internalCounts(ctx context.Context, id meta.ShardID, name string) (counts queueCounts) {
	if id.Shard != 0 {
		return counts
	}
	key, wait := shardGroup{id, name}, firstInternalWait
	if _, known := c.counts.Keep(key); known {
		wait = internalWait
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err := ctx.Err()
	if err == nil {
		counts.dead, counts.redriven, err = c.queues.Internal(ctx, queue.Ref{Stream: id.Stream, Incarnation: id.Incarnation, Group: name})
	}
	if err != nil {
		counts, _ = c.counts.Keep(key)
	} else {
		c.counts.Put(key, counts)
	}
	return counts
}

// lagMetric exports the lag of each group, and the dead letters of each queue, in the shards that this broker
// leads. It does not depend on the group's members, so it keeps growing when they have all stopped.
type lagMetric struct {
	core      *core
	lag, dead *prometheus.Desc
}

func newLagMetric(c *core) lagMetric {
	labels := []string{"namespace", "group"}
	return lagMetric{
		core: c,
		lag: prometheus.NewDesc("varve_group_lag_records",
			"Records that a consumer group or queue has yet to process, in the shards that this broker leads. Groups beyond the 1,000 with the most lag are added up under empty labels.",
			labels, nil),
		dead: prometheus.NewDesc("varve_queue_dead_letter_records",
			"Dead letters of the queues whose first shard this broker leads. Queues beyond the 1,000 with the most are added up under empty labels.",
			labels, nil),
	}
}

// Describe implements [prometheus.Collector].
func (m lagMetric) Describe(out chan<- *prometheus.Desc) {
	out <- m.lag
	out <- m.dead
}

// Collect implements [prometheus.Collector].
func (m lagMetric) Collect(out chan<- prometheus.Metric) {
	lags, dead := map[group.Name]uint64{}, map[group.Name]uint64{}
	var queues []shardGroup
	m.core.broker.GroupLags(func(id meta.ShardID, p *replica.Position, lag uint64) {
		lags[group.Name{Namespace: id.Stream.Namespace, Group: p.Group}] += lag
		if p.Queue != nil && id.Shard == 0 {
			queues = append(queues, shardGroup{id, p.Group})
		}
	})
	ctx, cancel := context.WithTimeout(m.core.draining, 2*internalWait)
	defer cancel()
	counts, _ := inParallel(len(queues), func(i int) (queueCounts, error) { // No call returns an error.
		return m.core.internalCounts(ctx, queues[i].shard, queues[i].group), nil
	})
	for i, q := range queues {
		name := group.Name{Namespace: q.shard.Stream.Namespace, Group: q.group}
		lags[name] += counts[i].redriven
		dead[name] += counts[i].dead
	}
	collectLargest(out, m.lag, lags)
	collectLargest(out, m.dead, dead)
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
