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
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file finds the pushes and the undeleted queues that need an operator.

// A status looks for paused pushes at most every pushSurveyEvery while it knows of none, and waits pushSurveyWait for that.
const pushSurveyEvery, pushSurveyWait = time.Minute, 500 * time.Millisecond

// restoredPushes returns the pushes that only a restore has paused, as last measured. Their shards usually hibernate.
func (x *backlogSurvey) restoredPushes() []queue.Ref {
	return x.queuesWhere(func(st *QueueShard) bool { return st.PausedByRestore && st.Settings.Paused != QueueOn })
}

// undeletedQueues is restoredPushes for the queues of workers that an undelete has paused.
func (x *backlogSurvey) undeletedQueues() []queue.Ref {
	return x.queuesWhere(func(st *QueueShard) bool { return st.Settings.PausedByUndelete })
}

// queuesWhere leaves out the shard of the dead letters, whose settings are never changed.
func (x *backlogSurvey) queuesWhere(matches func(*QueueShard) bool) []queue.Ref {
	found := map[queue.Ref]bool{}
	x.readings(func(source meta.StreamName, id meta.ShardID, r *shardReading) {
		if id.Stream.Internal() && id.Shard != redrivenShard {
			return
		}
		for group, st := range r.queues {
			if matches(&st) {
				found[queue.Ref{Stream: source, Group: group}] = true
			}
		}
	})
	return slices.Collect(maps.Keys(found))
}

// needsSurvey reports whether a status must measure the queues first. A cluster that can have no paused ones never does.
func (h *pushHost) needsSurvey() bool {
	survey := h.backlogs.survey
	if len(survey.restoredPushes())+len(survey.undeletedQueues()) > 0 {
		return true
	}
	isDue := time.Since(time.Unix(h.surveyed.Load(), 0)).Abs() >= pushSurveyEvery
	if isDue && h.Enabled() {
		return true
	}
	if h.broker.Registry().CutOff() {
		return false
	}
	ctx, cancel := context.WithTimeout(h.core.Draining, pushSurveyWait)
	defer cancel()
	undeleted, err := h.catalog.Undeletes().QueuesPausedAt(ctx)
	if err != nil || undeleted.IsZero() { // The status reports a catalog that does not answer.
		return false
	}
	return isDue || time.Since(undeleted) < pushSurveyEvery
}

// problems leaves out the targets' answers, which the verb "monitor" does not allow to read.
func (h *pushHost) problems() (list []problem.Problem) {
	survey := h.backlogs.survey
	if h.needsSurvey() {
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
			"run `varve queue resume %[2]s` to call its URL from here, or `varve queue pause %[2]s` to leave it paused", nameSome(paused), queueArguments(paused)))
	}
	if paused := survey.undeletedQueues(); len(paused) > 0 {
		list = append(list, problem.New(problem.QueuePaused, "an undelete has paused %s: run `varve queue resume %[2]s`, which repeats the jobs that "+
			"were finished or cancelled after the snapshot, or `varve queue pause %[2]s` to leave it paused", nameSome(paused), queueArguments(paused)))
	}
	if failing := h.Failing(); len(failing) > 0 {
		list = append(list, problem.New(problem.Delivery, "all calls fail for the push of %s: `varve queue describe %s` shows the last error",
			nameSome(failing), queueArguments(failing)))
	}
	return list
}

// queueArguments returns what a command needs to name the only queue, or placeholders if there are several.
func queueArguments(queues []queue.Ref) string {
	if len(queues) != 1 {
		return "NAMESPACE/STREAM --group GROUP"
	}
	return fmt.Sprintf("%s --group %s", queues[0].Stream, queues[0].Group)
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
