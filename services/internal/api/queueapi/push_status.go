package queueapi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/queue"
)

// This file finds the pushes that need an operator.

// A status looks for paused pushes at most every pushSurveyEvery while it knows of none, and waits pushSurveyWait for that.
const pushSurveyEvery, pushSurveyWait = time.Minute, 500 * time.Millisecond

// restoredPushes returns the pushes that only a restore has paused, as last measured. Their shards usually hibernate.
func (x *backlogSurvey) restoredPushes() []queue.Ref {
	found := map[queue.Ref]bool{}
	x.readings(func(source meta.StreamName, _ meta.ShardID, r *shardReading) {
		for group, st := range r.queues {
			if st.PausedByRestore && st.Settings.Paused != QueueOn {
				found[queue.Ref{Stream: source, Group: group}] = true
			}
		}
	})
	return slices.Collect(maps.Keys(found))
}

// problems leaves out the targets' answers, which the verb "monitor" does not allow to read.
func (h *pushHost) problems() (list []problem.Problem) {
	survey := h.backlogs.survey
	if h.Enabled() && time.Since(time.Unix(h.surveyed.Load(), 0)).Abs() >= pushSurveyEvery || len(survey.restoredPushes()) > 0 {
		h.surveyed.Store(time.Now().Unix())
		wait, done := context.WithTimeout(h.core.Draining, pushSurveyWait)
		h.broker.GoQueue("push survey", func(context.Context) {
			defer done()
			survey.refresh()
		})
		<-wait.Done()
	}
	if paused := survey.restoredPushes(); len(paused) > 0 {
		list = append(list, problem.New(problem.PushPaused, "a restore or an undelete has paused the push of %s: "+
			"run `varve queue resume` to call its URL from here, or `varve queue pause` to leave it paused", nameSome(paused)))
	}
	if failing := h.Failing(); len(failing) > 0 {
		list = append(list, problem.New(problem.Delivery, "all calls fail for the push of %s: `varve queue describe` shows the last error", nameSome(failing)))
	}
	return list
}

func nameSome(queues []queue.Ref) string {
	const most = 5
	var names []string
	for _, q := range queues {
		names = append(names, q.String())
	}
	if slices.Sort(names); len(names) > most {
		names = append(names[:most], fmt.Sprintf("and %d more", len(names)-most))
	}
	return strings.Join(names, ", ")
}
