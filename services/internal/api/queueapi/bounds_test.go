package queueapi

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

func TestTrackedWorkersAreBoundedAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker workerTracker
		for i := range maxEntriesPerQueue + 5 {
			_, _ = tracker.receive(queue.Ref{}, strconv.Itoa(i), func() ([]Delivery, error) {
				return []Delivery{{Lease: time.Minute, Receipt: queue.Receipt{Offset: meta.Offset(i)}}}, nil
			})
		}
		a := mergeActivity([]BrokerActivity{tracker.activity(queue.Ref{})}, 0)
		if a.Workers != maxEntriesPerQueue || len(a.Names) != maxWorkerNames || !a.Partial || tracker.entries != 2*maxEntriesPerQueue {
			t.Errorf("%d workers, %d names and %d entries, partial: %t; want each at its limit", a.Workers, len(a.Names), tracker.entries, a.Partial)
		}
		time.Sleep(time.Minute)
		if tracker.prune(); len(tracker.queues) != 0 || tracker.entries != 0 {
			t.Errorf("%d queues and %d entries remain, want none", len(tracker.queues), tracker.entries)
		}
	})
}

func TestQueuesWithTheLeastWorkShareOneSeries(t *testing.T) {
	queues := map[queueLabels]queueGauges{
		{"paused"}: {readyGauge: 1, oldestReadyGauge: 900, pausedGauge: 1},
		{"small"}:  {readyGauge: 2, oldestReadyGauge: 7},
	}
	for i := range maxLagSeries {
		queues[queueLabels{strconv.Itoa(i)}] = queueGauges{runningGauge: 3}
	}
	foldQueues(queues)
	if got, want := queues[queueLabels{}], (queueGauges{readyGauge: 3, oldestReadyGauge: 7}); got != want || len(queues) != maxLagSeries+1 {
		t.Errorf("%d queues, and the rest is %v; want %d and %v", len(queues), got, maxLagSeries+1, want)
	}
}
