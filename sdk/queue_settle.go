package sdk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// This file has the part of a worker that reports the results of its handlers.

const (
	// stopGrace is how long a worker that stops may take to settle a job.
	stopGrace = 10 * time.Second
	// settleFor is how long a running worker tries to settle a job whose lease is shorter than that. A new
	// leader starts every lease again, so the request can still succeed after an outage.
	settleFor = 2 * time.Minute
	// maxUnacked is the number of finished jobs, beyond those of one request, at which handlers
	// wait for the acknowledgements.
	maxUnacked = 2 * maxJobs
	// gatherFor is how long an acknowledgement waits for those of the jobs that are leased ahead.
	gatherFor = 2 * time.Millisecond
)

// finish settles a job according to its handler's result. Lapsed says that the worker has stopped the handler,
// because it could not extend the lease.
func (w *worker) finish(ctx context.Context, j *Job, result error, lapsed bool) {
	if result == nil && !lapsed { // A handler that was stopped may return nil without having finished.
		w.finished <- j
		return
	}
	stopping := ctx.Err() != nil
	overlap(&w.finishing, 3*stopGrace, func() { // An unavailable shard must not keep the slot for long.
		ctx, cancel := settleContext(ctx, j.Lease)
		defer cancel()
		var err error
		switch v, decided := errors.AsType[*verdict](result); {
		case decided && v.reject:
			err = j.Reject(ctx, result.Error())
		case decided && v.postpone:
			err = w.postpone(ctx, j, v.delay)
		case lapsed && !errors.Is(result, ErrJobTimeout), stopping && !decided:
			err = j.Release(ctx)
		case decided:
			err = w.fail(ctx, j, v.delay, result, false)
		case w.RetryDelay != nil:
			err = w.fail(ctx, j, w.RetryDelay(j.Attempt), result, false)
		default:
			err = w.fail(ctx, j, min(250*time.Millisecond<<min(j.Attempt-1, 8), time.Minute), result, true)
		}
		w.report([]*Job{j}, []error{err})
	})
}

func (w *worker) fail(ctx context.Context, j *Job, delay time.Duration, reason error, useBackoff bool) error {
	defer wakeWorker(w.failed)
	return j.fail(ctx, delay, reason.Error(), useBackoff)
}

// postpone reports a failure if the server refuses. Otherwise the lease would expire, without the delay or a reason.
func (w *worker) postpone(ctx context.Context, j *Job, delay time.Duration) error {
	err := j.Postpone(ctx, delay)
	if err == nil || errors.Is(err, ErrStaleReceipt) || AppliedOf(err) != AppliedNo || ctx.Err() != nil {
		return err
	}
	w.OnError(fmt.Errorf("%w; the attempt counts as failed", err))
	return w.fail(ctx, j, min(max(delay, 0), maxJobDelay), err, false)
}

// settleContext returns a context for settling jobs. It ends at most stopGrace after ctx has ended.
func settleContext(ctx context.Context, lease time.Duration) (context.Context, context.CancelFunc) {
	limit := max(lease, settleFor)
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	timer := time.AfterFunc(limit, cancel)
	stop := context.AfterFunc(ctx, func() { timer.Reset(stopGrace) })
	return bounded, func() {
		stop()
		timer.Stop()
		cancel()
	}
}

func (w *worker) report(jobs []*Job, outcomes []error) {
	w.mu.Lock()
	for _, j := range jobs {
		delete(w.held, j)
	}
	w.mu.Unlock()
	wakeWorker(w.freed)
	for i := 0; i < len(jobs) && w.Settled != nil; i++ {
		w.Settled(jobs[i], outcomes[i])
	}
}

// acknowledge sends the acknowledgements. Those that gather during a request go into the next one.
// A request that is slow, because its shard is unavailable, holds up the next for at most a second.
func (w *worker) acknowledge(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	for j := range w.finished {
		jobs := w.gather(j)
		overlap(&requests, time.Second, func() {
			ctx, cancel := settleContext(ctx, j.Lease)
			defer cancel()
			w.report(jobs, w.queue.ack(ctx, jobs))
		})
	}
}

// gather returns a finished job and those that follow it closely. If the first of many quick jobs went
// alone, the others would wait for two commits, and so would their keys in an ordered queue.
func (w *worker) gather(first *Job) []*Job {
	jobs, timer := []*Job{first}, time.NewTimer(gatherFor)
	defer timer.Stop()
	for len(jobs) < maxJobs && w.holdsMore(jobs) {
		select {
		case j, ok := <-w.finished:
			if !ok {
				return jobs
			}
			jobs = append(jobs, j)
		case <-timer.C:
			return jobs
		}
	}
	return jobs
}

// holdsMore reports whether more jobs may finish soon.
func (w *worker) holdsMore(jobs []*Job) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.held) > len(jobs)
}

// overlap starts a task and waits until it has ended, or for the given time.
func overlap(tasks *sync.WaitGroup, wait time.Duration, task func()) {
	done := make(chan struct{})
	tasks.Go(func() {
		defer close(done)
		task()
	})
	select {
	case <-done:
	case <-time.After(wait):
	}
}
