package api

import (
	"context"
	"time"

	"github.com/varve-io/varve/services/internal/limit/fill"
)

// surveyWait is how long a survey of the limits waits for groups that are being stored.
const surveyWait = 250 * time.Millisecond

// surveyLimits adds the limits of the parts above the broker.
func (c *core) surveyLimits(s *fill.Survey) {
	ctx, cancel := context.WithTimeout(c.draining, surveyWait)
	defer cancel()
	c.coordinator.Survey(ctx, s)
	c.queues.Survey(s)
	c.tables.Survey(s, c.broker.IndexBytes)
	c.quotas.Survey(s)
	c.opts.Authority.Survey(s)
	if c.opts.SurveyDisks != nil {
		c.opts.SurveyDisks(s)
	}
}
