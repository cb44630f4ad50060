package health

import "github.com/varve-io/varve/services/internal/base/problem"

// surveyClocks marks the doubts about clocks that only an operator can end. That is so if neither the object
// store nor any broker has a verified time.
func (m *Monitor) surveyClocks(c *Cluster, e *evidence) {
	if m.opts.Broker.Clock().HasStoreTime() {
		return
	}
	for _, w := range e.brokers {
		if !w.report.has(problem.Clock) {
			return
		}
	}
	for i := range c.Problems {
		if c.Problems[i].Kind == problem.Clock {
			c.Problems[i].CanEndByItself = false
		}
	}
}
