package health

import (
	"context"
	"slices"

	"github.com/varve-io/varve/services/internal/base/problem"
)

// surveyInherit corrects a report from before "varve cluster inherit". A purge is blocked by a damaged pack or by the packs of
// the original cluster, and the compactor goes on reporting the latter until its next round has ended.
func (m *Monitor) surveyInherit(ctx context.Context, c *Cluster, e *evidence) error {
	i := slices.IndexFunc(c.Problems, func(p problem.Problem) bool { return p.Kind == problem.PurgeBlocked })
	if i < 0 {
		return nil
	}
	for _, w := range e.brokers {
		if w.report.has(problem.PurgeBlocked) && w.report.has(problem.ObjectDamaged) {
			return nil
		}
	}
	inherited, err := m.opts.Catalog.Restore().Inherited(ctx)
	if err != nil {
		return err
	}
	if inherited.Generation() < m.opts.Broker.Store().Ownership().Generation() {
		return nil
	}
	pending := problem.New(problem.CompactorBehind, "packs may still hold records of deleted streams; the compactor has not rewritten them yet")
	c.Problems[i] = pending.ReportedBy(c.Problems[i].Broker)
	return nil
}
