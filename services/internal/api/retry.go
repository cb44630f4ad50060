package api

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// redirects is how often a call is repeated at once if it did not reach the leader. The first
	// leader that it tries may come from a cache, and the second may just have changed.
	redirects = 2
	// The pause between later attempts doubles from minRetryPause to maxRetryPause.
	minRetryPause, maxRetryPause = 10 * time.Millisecond, 250 * time.Millisecond
)

// Effect says what a second run of a call would do.
type Effect uint8

// The effects.
const (
	NotIdempotent Effect = iota // It would make the change twice.
	Idempotent                  // It would change nothing more.
	ReadOnly                    // Neither run changes anything.
)

// RetryPolicy describes a call to [Server.Retry].
type RetryPolicy struct {
	Effect Effect
	// Patience is how long to wait for an outage to end, from the first failure on. With zero, the
	// call only follows a change of leader that has already happened.
	Patience time.Duration
	// Retries counts the attempts after the first. It is required.
	Retries prometheus.Counter
}

// IsOutage reports whether failures of the class end when a shard has a leader again, or when the
// catalog or the bucket is back.
func (c Class) IsOutage() bool {
	return c == ClassNotLeader || c == ClassNoQuorum || c == ClassUnavailable
}

// Retry calls attempt for as long as it fails because of an outage, and returns its last error. It
// gives up when the policy's patience or ctx ends, and does not wait while the server stops.
//
// An attempt that may have been applied is the last one of a call that is not idempotent. The error
// of an idempotent call has an unknown outcome if any of its attempts had one.
func (s Server) Retry(ctx context.Context, p RetryPolicy, attempt func() error) error {
	return s.core.Retry(ctx, p, attempt)
}

// Retry is [Server.Retry] for the steps of an operation.
func (c *Core) Retry(ctx context.Context, p RetryPolicy, attempt func() error) error {
	err := attempt()
	if err == nil {
		return nil
	}
	deadline, pause, unknown := time.Now().Add(p.Patience), minRetryPause, false
	for retries := 0; ; retries++ {
		f := Classify(err)
		unknown = unknown || f.MayHaveApplied && p.Effect != ReadOnly
		if !f.Class.IsOutage() || unknown && p.Effect == NotIdempotent || ctx.Err() != nil {
			break
		}
		if f.Class != ClassNotLeader || retries >= redirects {
			if !time.Now().Before(deadline) || c.Pause(ctx, pause) != nil {
				break
			}
			pause = min(2*pause, maxRetryPause)
		}
		p.Retries.Inc()
		if err = attempt(); err == nil {
			return nil
		}
	}
	if unknown {
		return OutcomeUnknown(err)
	}
	return err
}

// RetryCounters counts the retries of the calls that the service itself makes to shards.
type RetryCounters struct {
	all                             *prometheus.CounterVec
	Group, Queue, Read, Transaction prometheus.Counter
}

func newRetryCounters() RetryCounters {
	all := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_shard_call_retries_total",
		Help: "Calls that the broker repeated for a Kafka group, a queue, a read or a transaction because a shard's leader was not available.",
	}, []string{"caller"})
	return RetryCounters{
		all: all, Group: all.WithLabelValues("group"), Queue: all.WithLabelValues("queue"), Read: all.WithLabelValues("read"),
		Transaction: all.WithLabelValues("transaction"),
	}
}

// RetryMetrics returns the counters of the service's own retries.
func (s Server) RetryMetrics() prometheus.Collector { return s.core.Retries.all }
