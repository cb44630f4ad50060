package sdk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"
)

const (
	// stopGrace is how long a worker that stops may take to settle a job.
	stopGrace = 10 * time.Second
	// maxUnacked is the number of finished jobs, beyond those of one request, at which handlers
	// wait for the acknowledgements.
	maxUnacked = 2 * maxJobs
	// gatherFor is how long an acknowledgement waits for those of the jobs that are leased ahead.
	gatherFor = 2 * time.Millisecond
)

// WorkOptions configure [Queue.Work]. The zero value is ready to use.
type WorkOptions struct {
	// Concurrency is the number of jobs that are handled at once. The default is 1.
	Concurrency int
	// RetryDelay returns the delay after a failed attempt, numbered from 1. The default is 250 ms,
	// doubled for each further attempt up to a minute.
	RetryDelay func(attempt int) time.Duration
	// Limit, if positive, makes Work return after it has handled that many jobs.
	Limit int
	// Idle, if positive, makes Work return once it has had no job for that long.
	Idle time.Duration
	// Drain makes Idle also wait for the jobs that this worker may still get: those whose retry is not
	// due yet and, for the time of one lease, those that other workers hold. It does not wait for a
	// [Delay] to end, or for a paused queue.
	Drain bool
	// Prefetch, if positive, is the most jobs that are leased before a handler is free for them. If it
	// is negative, none are. Work leases about 20 ms of work ahead, and at most 1000 jobs.
	Prefetch int
	// FinishOnStop lets running handlers finish when the work ends. Their context then ends only if
	// the job's lease is lost.
	FinishOnStop bool
	// Settled, if set, is called after each handled job with the result of the request that
	// acknowledged, returned or rejected it. After an error the record may be delivered again.
	// Settled is called from several goroutines.
	Settled func(job *Job, err error)
}

// Reject wraps a handler's error so that the record becomes a dead letter without further attempts.
func Reject(err error) error { return &verdict{err: err, reject: true} }

// RetryAfter wraps a handler's error so that the record is delivered again after the given delay.
func RetryAfter(err error, delay time.Duration) error { return &verdict{err: err, delay: delay} }

// verdict is a handler's error that says what happens to the job.
type verdict struct {
	err    error
	reject bool
	delay  time.Duration
}

func (v *verdict) Error() string {
	if v.err == nil {
		return "the handler gave no reason"
	}
	return v.err.Error()
}

func (v *verdict) Unwrap() error { return v.err }

// Work receives jobs and calls handle for each, until ctx ends. It acknowledges a job if handle
// returns nil, and otherwise reports a failed attempt; see also [Reject] and [RetryAfter]. It
// extends the leases while handle runs, and batches the acknowledgements. The handler must not
// settle the job itself. A panic of the handler is a failed attempt, and is written to the default
// [slog.Logger].
//
// The handler's context ends with ctx, after the job timeout, and if the job's lease is lost. When ctx ends, Work
// waits for the running handlers, returns the jobs that were not finished without counting an
// attempt, and returns nil. It retries while the cluster is unavailable. It returns an error if
// the stream is deleted, the client is closed, or the queue cannot be used.
//
// At most one WorkOptions is used.
func (q *Queue) Work(ctx context.Context, handle func(context.Context, *Job) error, options ...WorkOptions) error {
	w := &worker{
		queue: q, handle: handle, held: map[*Job]*heldJob{}, lastJob: time.Now(),
		freed: make(chan struct{}, 1), leased: make(chan struct{}, 1), finished: make(chan *Job, maxUnacked),
	}
	if len(options) > 0 {
		w.WorkOptions = options[0]
	}
	if w.Concurrency < 0 {
		return invalidf(q.op("work on"), "the concurrency is %d: it must not be negative", w.Concurrency)
	}
	w.Concurrency = max(w.Concurrency, 1)
	w.jobs = make(chan *Job, w.Concurrency+maxJobs)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	background, endBackground := context.WithCancel(context.WithoutCancel(ctx))
	var handlers, helpers sync.WaitGroup
	for range w.Concurrency {
		handlers.Go(func() { w.runHandler(ctx) })
	}
	helpers.Go(func() { w.acknowledge(ctx) })
	helpers.Go(func() { w.extendLeases(background) })
	err := w.fetch(ctx)
	if ctx.Err() != nil {
		err = nil
	} else if err != nil {
		stop()
	}
	close(w.jobs)
	handlers.Wait()
	close(w.finished)
	w.release(background, w.unstarted)
	endBackground()
	helpers.Wait()
	return err
}

// worker is one call of [Queue.Work].
type worker struct {
	WorkOptions
	queue  *Queue
	handle func(context.Context, *Job) error

	jobs     chan *Job     // From fetch to the handlers. It has space for all that fetch may lease.
	finished chan *Job     // From the handlers to acknowledge.
	freed    chan struct{} // Wakes fetch when a job is finished or settled.
	leased   chan struct{} // Wakes extendLeases when there are new leases.

	mu        sync.Mutex
	held      map[*Job]*heldJob // The jobs whose leases are extended.
	active    int               // The jobs that wait for a handler or are being handled.
	perJob    time.Duration     // The moving average of a handler's time; 0 before the first job.
	counted   int               // The jobs that count toward Limit: those that are active or were handled.
	lastJob   time.Time
	unstarted []*Job
}

func wakeWorker(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (w *worker) runHandler(ctx context.Context) {
	parent := ctx
	if w.FinishOnStop {
		parent = context.WithoutCancel(ctx)
	}
	for j := range w.jobs {
		jobCtx, cancel := context.WithCancelCause(parent)
		var took time.Duration
		if w.begin(ctx, j, cancel) {
			began := time.Now()
			err := w.run(jobCtx, j)
			took = max(time.Since(began), 1)
			w.finish(ctx, j, err)
		}
		cancel(nil)
		w.end(took)
	}
}

// run calls the handler, and turns its panic into an error.
func (w *worker) run(ctx context.Context, j *Job) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
			slog.Error("the handler of a queue panicked", "stream", w.queue.stream, "group", w.queue.group,
				"shard", j.Shard, "offset", j.Offset, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	if j.Timeout == 0 {
		return w.handle(ctx, j)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, j.Timeout, ErrJobTimeout)
	defer cancel()
	if err = w.handle(ctx, j); err != nil && !errors.Is(err, ErrJobTimeout) && errors.Is(context.Cause(ctx), ErrJobTimeout) {
		err = fmt.Errorf("%w: %w", ErrJobTimeout, err)
	}
	return err
}

// begin reports whether a job should be handled.
func (w *worker) begin(ctx context.Context, j *Job, cancel context.CancelCauseFunc) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.held[j]
	if h.cancel = cancel; !h.lost && ctx.Err() == nil {
		return true
	}
	if delete(w.held, j); !h.lost {
		w.unstarted = append(w.unstarted, j)
	}
	return false
}

// end frees a job's place. Took is the handler's time, or 0 if it did not run.
func (w *worker) end(took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active--
	w.lastJob = time.Now()
	if took > 0 && w.perJob > 0 {
		took = max((7*w.perJob+took)/8, 1)
	}
	if took > 0 {
		w.perJob = took
	} else {
		w.counted--
	}
	wakeWorker(w.freed)
}

// finish settles a job according to its handler's result.
func (w *worker) finish(ctx context.Context, j *Job, result error) {
	if result == nil {
		w.finished <- j
		return
	}
	stopping := ctx.Err() != nil
	ctx, cancel := settleContext(ctx)
	defer cancel()
	var err error
	switch v, decided := errors.AsType[*verdict](result); {
	case decided && v.reject:
		err = j.Reject(ctx, result.Error())
	case decided:
		err = j.Nack(ctx, v.delay, result.Error())
	case stopping:
		err = j.Release(ctx)
	case w.RetryDelay != nil:
		err = j.Nack(ctx, w.RetryDelay(j.Attempt), result.Error())
	default:
		err = j.Nack(ctx, min(250*time.Millisecond<<min(j.Attempt-1, 8), time.Minute), result.Error())
	}
	w.report([]*Job{j}, []error{err})
}

// settleContext returns a context for settling jobs. It ends after three times stopGrace, so that an
// unavailable shard does not hold up the others for long, and at most stopGrace after ctx has ended.
func settleContext(ctx context.Context) (context.Context, context.CancelFunc) {
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*stopGrace)
	timer := time.AfterFunc(3*stopGrace, cancel)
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
			ctx, cancel := settleContext(ctx)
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
