package health

import (
	"context"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
)

// A hold is no problem, because it protects jobs and copies, and a delayed job may need one for months.
const (
	namedHolds    = 10  // Status names this many.
	exportedHolds = 100 // The metrics name this many.
)

var holdDesc = prometheus.NewDesc("varve_retention_held",
	"1 for each queue or feed that keeps the records of a shard beyond their retention, or a stream beyond its expiry.",
	[]string{"stream", "shard", "limit", "group", "feed"}, nil)

// surveyHolds adds the queues and feeds that keep records beyond their time.
func (m *Monitor) surveyHolds(ctx context.Context, c *Cluster) error {
	holds, more, err := m.opts.Broker.Holds(ctx, nil, exportedHolds)
	if err != nil {
		return err
	}
	c.Holds = holds
	for _, hold := range holds[:min(len(holds), namedHolds)] {
		c.Notices = append(c.Notices, hold.String())
	}
	if more || len(holds) > namedHolds {
		c.Notices = append(c.Notices, "more queues or feeds keep records beyond their time: `varve stream describe` shows those of a stream")
	}
	return nil
}

func collectHolds(out chan<- prometheus.Metric, holds []catalog.Hold) {
	for _, h := range holds {
		shard, limit := strconv.Itoa(int(h.Shard.Shard)), "retention"
		if h.Until != 0 {
			shard, limit = "", "expiry"
		}
		out <- prometheus.MustNewConstMetric(holdDesc, prometheus.GaugeValue, 1, h.Shard.Stream.String(), shard, limit, h.Queue, h.Feed)
	}
}
