package transaction

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/varve-io/varve/meta"
)

// overdueAfter is how long after its timeout a transaction counts as a problem.
const overdueAfter = 30 * time.Second

// watched is an unfinished transaction that this broker coordinates.
type watched struct {
	*State
	since time.Time
}

type metrics struct {
	ended    *prometheus.CounterVec
	failures prometheus.Counter
	warnings *rate.Limiter
}

func newMetrics() metrics {
	m := metrics{
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_transactions_total", Help: "Transactions that this broker has finished, by outcome: committed, aborted or timed_out.",
		}, []string{"outcome"}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_transaction_failures_total", Help: "Failed attempts of the coordinator to use its log or to finish a transaction.",
		}),
		warnings: rate.NewLimiter(0.1, 3),
	}
	for _, outcome := range []string{"committed", "aborted", "timed_out"} {
		m.ended.WithLabelValues(outcome)
	}
	return m
}

// unfinished returns the transactions that the partitions saw at their last ticks.
func (c *Coordinator) unfinished() (all []watched) {
	for i := range c.partitions {
		if list := c.partitions[i].summary.Load(); list != nil {
			all = append(all, *list...)
		}
	}
	return all
}

// Metrics returns the coordinator's metrics, for the caller to register.
func (c *Coordinator) Metrics() []prometheus.Collector {
	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_transactions_open", Help: "Unfinished transactions that this broker coordinates.",
	}, func() float64 { return float64(len(c.unfinished())) })
	oldest := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_transaction_oldest_seconds", Help: "Age of the oldest unfinished transaction that this broker coordinates.",
	}, func() (age float64) {
		for _, u := range c.unfinished() {
			age = max(age, time.Since(u.since).Seconds())
		}
		return age
	})
	return []prometheus.Collector{c.ended, c.failures, open, oldest}
}

// Problem returns an error if a transaction has not finished long after its timeout.
func (c *Coordinator) Problem() error {
	for _, u := range c.unfinished() {
		if time.Since(u.since) > u.Timeout+overdueAfter {
			return fmt.Errorf("the transaction of %q is still %s after its timeout: `varve transaction describe` shows its shards", u.Name, u.Last.Phase)
		}
	}
	return nil
}

func (c *Coordinator) count(s *State) {
	outcome := "aborted"
	switch {
	case s.Last.Phase.commits():
		outcome = "committed"
	case s.Cause == byTimeout:
		outcome = "timed_out"
		c.opts.Logger.Info("a transaction has timed out", "id", s.Full(), "timeout", s.Timeout)
	}
	c.ended.WithLabelValues(outcome).Inc()
}

// Report counts and logs a failure, unless it only says that this broker is not the coordinator.
func (c *Coordinator) Report(ctx context.Context, message string, err error) {
	if _, moved := errors.AsType[*meta.NotLeader](err); moved || ctx.Err() != nil {
		return
	}
	if c.failures.Inc(); c.warnings.Allow() {
		c.opts.Logger.Warn(message, "error", err)
	}
}
