package health

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// syncAge is how long [Monitor.OutOfSync] reuses the brokers' reports, and syncTimeout how long it waits for them.
	syncAge, syncTimeout = 5 * time.Second, 250 * time.Millisecond
)

// OutOfSync has, for each shard that has any, the brokers whose replicas are faulty or far behind.
type OutOfSync map[meta.ShardID][]meta.BrokerID

type syncSurvey struct {
	result atomic.Pointer[OutOfSync]

	running sync.Mutex // Nobody waits for it. It guards the following fields.
	ended   time.Time
	reports map[meta.BrokerID]witness // The last answer of each registered broker.
}

// OutOfSync returns what the brokers have reported lately. The caller must not change it.
func (m *Monitor) OutOfSync(ctx context.Context) OutOfSync {
	s := &m.replicas
	if s.running.TryLock() {
		defer s.running.Unlock()
		if time.Since(s.ended) > syncAge {
			s.result.Store(new(m.surveyReplicas(ctx)))
			s.ended = time.Now()
		}
	}
	if result := s.result.Load(); result != nil {
		return *result
	}
	return nil
}

func (m *Monitor) surveyReplicas(ctx context.Context) OutOfSync {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), syncTimeout)
	defer cancel()
	registered, _ := m.opts.Broker.Registry().Watch()
	if len(registered) < 2 {
		return nil
	}
	found := OutOfSync{}
	reports := m.gather(ctx, registered)
	for broker, w := range reports {
		if w.err != nil {
			w = m.replicas.reports[broker]
			reports[broker] = w
		}
		for id, shard := range w.report.Shards {
			for _, f := range slices.Concat(shard.Faulty, shard.Lagging) {
				found[id] = append(found[id], f.Member.Broker)
			}
		}
	}
	m.replicas.reports = reports
	return found
}
