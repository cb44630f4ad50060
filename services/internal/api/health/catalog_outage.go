package health

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
)

const (
	outageAge     = time.Second            // How long the other brokers' answers are reused. Probes need no token.
	outageTimeout = 500 * time.Millisecond // Kubernetes gives a probe one second by default.
)

type outageSurvey struct {
	shared atomic.Bool

	running sync.Mutex // No caller waits for it. It guards ended.
	ended   time.Time
}

// catalogFault says why this broker cannot use the catalog, or returns "".
func (m *Monitor) catalogFault() string {
	if member, ok := m.opts.CatalogMember(); ok && !member.HasLeader {
		return "the catalog has no leader: more than half of its members must run and reach each other"
	}
	if m.opts.Broker.Condition().CutOff {
		return "the broker cannot reach the catalog to renew its registration"
	}
	return ""
}

// othersLackCatalog reports whether clients would be no better off at another broker.
func (m *Monitor) othersLackCatalog() bool {
	s := &m.outage
	if !s.running.TryLock() {
		return s.shared.Load()
	}
	defer s.running.Unlock()
	if time.Since(s.ended) >= outageAge {
		ctx, cancel := context.WithTimeout(context.Background(), outageTimeout)
		defer cancel()
		s.shared.Store(allLackCatalog(m.gather(ctx, m.opts.Broker.Registry().All())))
		s.ended = time.Now()
	}
	return s.shared.Load()
}

// allLackCatalog needs the answers of a majority. Otherwise this broker may be cut off from a working cluster.
func allLackCatalog(brokers map[meta.BrokerID]witness) bool {
	lacking := 0
	for _, w := range brokers {
		if w.err != nil {
			continue
		}
		if !w.report.has(problem.CatalogUnreachable) {
			return false
		}
		lacking++
	}
	return lacking > len(brokers)/2
}
