package sdk

import (
	"context"
	"math"
	"time"
)

// This file has the part of a worker that decides when to lease jobs, and how many.

const (
	// prefetchFor is how much work a worker leases ahead, measured in its handlers' time. Slow jobs
	// are therefore not leased ahead at all, and other workers can take them.
	prefetchFor = 20 * time.Millisecond
	// receiveGrace is how long a worker that stops waits for a receive that is in flight.
	receiveGrace = 200 * time.Millisecond
	// aloneWait is how long a job that must run alone waits for the others. One of them may depend on it.
	aloneWait = time.Minute
	// aloneFor is how long such a job keeps the worker from leasing others. It may hang.
	aloneFor = 5 * time.Minute
)

// demand returns how many jobs to lease now. w.mu is held.
func (w *worker) demand() int {
	ahead := 0
	if w.perJob > 0 && w.Prefetch >= 0 {
		ahead = int(min(prefetchFor*time.Duration(w.Concurrency)/w.perJob, maxJobs))
	}
	if w.Prefetch > 0 {
		ahead = min(ahead, w.Prefetch)
	}
	jobs := w.Concurrency + ahead - w.active
	if jobs < ahead/2 {
		return 0 // The handlers have enough to do until a larger request is possible.
	}
	if w.Limit > 0 {
		jobs = min(jobs, w.Limit-w.counted)
	}
	return min(jobs, maxJobs)
}

// idle returns for how long the worker has had no job.
func (w *worker) idle() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.active > 0 {
		return 0
	}
	return time.Since(w.lastJob)
}

// await waits until done, which runs under w.mu, returns true, or until ctx ends.
func (w *worker) await(ctx context.Context, done func() bool) {
	for ctx.Err() == nil {
		w.mu.Lock()
		ok := done()
		w.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-w.freed:
		case <-ctx.Done():
		}
	}
}

// fetch leases jobs for the handlers until the work ends.
func (w *worker) fetch(ctx context.Context) error {
	// A receive may still finish after ctx has ended, so that its jobs are released and do not expire.
	receiving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	timer := time.AfterFunc(math.MaxInt64, cancel)
	defer timer.Stop()
	defer context.AfterFunc(ctx, func() { timer.Reset(receiveGrace) })()
	var incarnation uint64
	var leastWait time.Duration
	for {
		var limit int
		w.await(ctx, func() bool {
			limit = w.demand()
			return limit > 0 || w.active == 0
		})
		if limit <= 0 || ctx.Err() != nil {
			return nil
		}
		wait := maxQueueWait
		if w.Idle > 0 {
			wait = min(wait, max(w.Idle-w.idle(), leastWait))
		}
		jobs, err := w.receive(receiving, limit, wait, &incarnation)
		if err != nil {
			return err
		}
		leastWait = 0
		if len(jobs) > 0 {
			w.dispatch(ctx, jobs)
		}
		if w.Idle > 0 && (len(jobs) == 0 && w.idle() >= w.Idle || w.onlyPostpones()) {
			if pending, err := w.pending(ctx); !pending {
				return err
			}
			leastWait = drainPoll
		}
	}
}

// receive implements [WorkOptions.WaitForStream].
func (w *worker) receive(ctx context.Context, limit int, wait time.Duration, incarnation *uint64) (jobs []*Job, err error) {
	if *incarnation != 0 {
		return w.queue.receive(ctx, limit, wait, incarnation)
	}
	if !w.WaitForStream { // The request does not wait, or it would create the queue again if that is deleted meanwhile.
		return w.queue.receive(ctx, limit, 0, incarnation)
	}
	// The request does not wait, or a stream that is deleted meanwhile would look like one that never existed.
	err = awaitStream(ctx, w.OnError, func() (err error) {
		jobs, err = w.queue.receive(ctx, limit, 0, incarnation)
		return err
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastJob = time.Now()
	return jobs, err
}

// dispatch passes the jobs of one response to the handlers. A job that must run alone starts when all
// others are settled, and dispatch then waits for its end.
func (w *worker) dispatch(ctx context.Context, jobs []*Job) {
	w.hold(jobs)
	if jobs[0].Alone {
		bounded, cancel := context.WithTimeout(ctx, aloneWait)
		w.await(bounded, func() bool { return len(w.held) == len(jobs) })
		cancel()
		bounded, cancel = context.WithTimeout(ctx, aloneFor)
		defer cancel()
		defer w.await(bounded, func() bool { return w.held[jobs[0]] == nil })
	}
	for _, j := range jobs {
		w.jobs <- j
	}
}
