package feature_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// workFor runs a worker for some simulated time, and returns the number of its handler's calls.
func (w *queueWorld) workFor(d time.Duration, fails func(*sdk.Job) bool) int {
	var calls atomic.Int64
	w.workDuring(d, 8, func(j *sdk.Job) error {
		if calls.Add(1); fails(j) {
			return errHandlerFailed
		}
		return nil
	})
	return int(calls.Load())
}

func TestAnOutageOfTheApplicationBuriesNoJobs(t *testing.T) {
	for name, c := range map[string]struct {
		shards, jobs, dead int
		settings           *varvev1.QueueSettings
	}{
		"one shard":           {shards: 1, jobs: 30},
		"two jobs in a shard": {shards: 8, jobs: 16},
		"three keys":          {shards: 1, jobs: 30, settings: &varvev1.QueueSettings{MaxAttempts: 4, Ordered: new(true)}},
		"a single job":        {shards: 1, jobs: 1, dead: 1, settings: &varvev1.QueueSettings{MaxAttempts: 4}},
		"attempts were set":   {shards: 1, jobs: 30, settings: &varvev1.QueueSettings{MaxAttempts: 3}},
		"no grace":            {shards: 1, jobs: 30, dead: 30, settings: &varvev1.QueueSettings{MaxAttempts: 4, OutageGrace: durationpb.New(0)}},
		"both were set":       {shards: 1, jobs: 30, settings: &varvev1.QueueSettings{MaxAttempts: 2, OutageGrace: durationpb.New(time.Hour)}},
		"the grace ends":      {shards: 1, jobs: 30, dead: 30, settings: &varvev1.QueueSettings{MaxAttempts: 4, OutageGrace: durationpb.New(30 * time.Second)}},
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, uint32(c.shards), func(t *testing.T, w *queueWorld) {
				w.set(c.settings)
				for i := range c.jobs {
					w.put(uint32(i%c.shards), jobRecord(fmt.Sprint(i%3), "job", 0))
				}
				always := func(*sdk.Job) bool { return true }
				w.workFor(20*time.Second, always)
				w.Leader(w.shard(0)).Restart(0)
				probes := w.workFor(30*time.Second, always)
				if probing := w.describe().GetShards()[0].GetProbingUntil() != nil; probing != (c.dead == 0) || probing && probes > 8*c.shards {
					t.Errorf("the queue is probing: %t, after %d more calls", probing, probes)
				}
				if done := w.workFor(10*time.Second, func(*sdk.Job) bool { return false }); done != c.jobs-c.dead || len(w.letters()) != c.dead {
					t.Errorf("%d jobs succeeded and %d are dead letters, want %d dead of %d", done, len(w.letters()), c.dead, c.jobs)
				}
			})
		})
	}
}

func TestBadJobsAmongGoodOnesUseTheirAttempts(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, slices.Repeat([]string{"good", "bad", "good"}, 20)...)
		w.configure(sdk.QueueSettings{MaxAttempts: 5})
		calls := w.workFor(30*time.Second, func(j *sdk.Job) bool { return string(j.Value) == "bad" })
		if dead := len(w.letters()); dead != 20 || calls < 40+5*20 {
			t.Errorf("%d calls left %d dead letters, want five attempts of each of the 20 bad jobs", calls, dead)
		}
	})
}

func TestARateLimitHoldsForAllShardsTogether(t *testing.T) {
	for _, c := range []struct {
		rate   float64
		filled uint32
	}{{0.5, 4}, {20, 1}, {20, 4}, {200, 4}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			withQueue(t, 4, func(t *testing.T, w *queueWorld) {
				w.set(&varvev1.QueueSettings{RateLimit: &c.rate})
				for shard := range c.filled {
					w.add(shard, slices.Repeat([]string{"job"}, 1000)...)
				}
				if got, want := float64(w.workFor(10*time.Second, func(*sdk.Job) bool { return false })), 10*c.rate; got < 0.9*want || got > 1.02*want+1 {
					t.Errorf("%v jobs ran in ten simulated seconds, want %v", got, want)
				}
			})
		})
	}
}

func TestABackOffGrowsAndHasJitter(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.set(&varvev1.QueueSettings{
			RetryDelay: durationpb.New(10 * time.Second), MaxRetryDelay: durationpb.New(45 * time.Second), OutageGrace: durationpb.New(0), // All jobs fail.
		})
		w.add(0, slices.Repeat([]string{"job"}, 20)...)
		for _, least := range []time.Duration{10 * time.Second, 20 * time.Second, 30 * time.Second, 30 * time.Second} {
			jobs, err := w.Receive(w.ctx, 20, 0)
			w.ok(err)
			var delays []time.Duration
			for _, j := range jobs {
				failed := time.Now()
				_, err := w.Any().Client.Queues.Nack(w.ctx, &varvev1.NackRequest{Stream: jobsStream, Group: "workers", Receipts: []string{j.Receipt}})
				w.ok(err)
				delays = append(delays, w.job(j.Offset).GetDueTime().AsTime().Sub(failed).Round(100*time.Millisecond))
			}
			if slices.Sort(delays); len(delays) != 20 || delays[0] < least || delays[19] > least*3/2 || delays[19]-delays[0] < least/10 {
				t.Fatalf("the delays are %v, want 20 different ones from %v to %v", delays, least, least*3/2)
			}
			w.wantFigures("retrying 20")
			time.Sleep(least*3/2 + time.Second)
		}
	})
}
