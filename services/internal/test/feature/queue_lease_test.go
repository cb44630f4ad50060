package feature_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
)

// Quick jobs keep receives in flight at every handover, and slow ones span it. The lease is so long that a job
// which a handover has left without a worker would not finish.
//
// Rows: Q2, Q8
func TestARollingRestartRepeatsAndDelaysNoJob(t *testing.T) {
	withQueue(t, 3, func(t *testing.T, w *queueWorld) {
		const keys, each = 12, 150
		w.configure(sdk.QueueSettings{Ordered: true, Lease: 12 * time.Hour})
		for key := range keys {
			var records []sdk.Record
			for n := range each {
				records = append(records, sdk.Record{Key: fmt.Append(nil, key), Value: fmt.Append(nil, n)})
			}
			w.put(uint32(key%3), records...)
		}
		w.Delay(5*time.Millisecond, 10*time.Millisecond)
		var mu sync.Mutex
		ran, restarted := map[string][]int{}, make(chan struct{})
		ctx, stop := context.WithCancel(w.ctx)
		var workers sync.WaitGroup
		defer workers.Wait()
		defer stop()
		for range 3 {
			workers.Go(func() {
				err := w.SDK(sdk.Options{}).Queue(jobsStream, "workers").Work(ctx, func(_ context.Context, j *sdk.Job) error {
					n, _ := strconv.Atoi(string(j.Value))
					if n == 0 && len(j.Key) > 1 {
						<-restarted
					}
					mu.Lock()
					defer mu.Unlock()
					ran[string(j.Key)] = append(ran[string(j.Key)], n)
					return nil
				}, sdk.WorkOptions{Concurrency: 6})
				if err != nil {
					t.Error(err)
				}
			})
		}
		for _, n := range w.Running() {
			time.Sleep(300 * time.Millisecond)
			w.ok(n.Stop())
			n.Start()
			w.AwaitHealthy()
		}
		close(restarted)
		w.Eventually("all jobs are done", func() bool { return w.figures() == "" })
		mu.Lock()
		defer mu.Unlock()
		for key, order := range ran {
			if len(order) != each || !slices.IsSorted(order) {
				t.Errorf("the jobs of key %s ran as %v, want each of %d once and in order", key, order, each)
			}
		}
	})
}

// Rows: Q2
func TestALeaseThatNoWorkerUsesAfterAFailoverCostsNoAttempt(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "extended", "gone", "long")
		jobs := w.expect("extended#1 gone#1 long#1")
		w.ok(jobs[2].Extend(w.ctx, time.Hour))
		w.Leader(w.shard(0)).Kill()
		w.ok(jobs[0].Extend(w.ctx, 0))
		w.wantFigures("running 3")
		time.Sleep(time.Minute)
		w.wantFigures("ready 2, running 1")
		w.expect("extended#2 gone#1")
		w.ok(jobs[2].Ack(w.ctx))
	})
}

func TestARestoreEndsLeasesAndKeepsCancellations(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Lease: time.Hour})
		w.put(0, jobRecord("", "leased", 0), jobRecord("", "postponed", 0), jobRecord("", "cancelled", 5*time.Minute), jobRecord("", "delayed", 5*time.Minute))
		w.ok(w.expect("leased#1 postponed#1")[1].Postpone(w.ctx, 5*time.Minute))
		w.wantCancel(2, "CANCELLED")
		w.Snapshot()
		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{})
		w.Queue = w.SDK(sdk.Options{}).Queue(jobsStream, "workers")
		w.wantFigures("ready 1, delayed 2")
		w.ok(w.expect("leased#1")[0].Ack(w.ctx))
		w.Advance(5 * time.Minute)
		w.expect("delayed#1 postponed#1")
	})
}
