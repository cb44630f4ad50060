package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
	"unicode/utf8"
)

// WorkOptions configure [Queue.Work]. The zero value is ready to use.
type WorkOptions struct {
	// Concurrency is the number of jobs that are handled at once. The default is 1.
	Concurrency int
	// RetryDelay returns the delay after a failed attempt, numbered from 1. The default is the queue's
	// back-off or, if it has none, 250 ms, four times as long for each further attempt, up to 20 minutes.
	RetryDelay func(attempt int) time.Duration
	// Limit, if positive, makes Work return after it has handled that many jobs.
	Limit int
	// Idle, if positive, makes Work return once it has had no job for that long.
	Idle time.Duration
	// Drain makes Idle also wait for the jobs that this worker may still get: those whose retry is not
	// due yet and, for the time of one lease, those that other workers hold. It does not wait for a
	// [Delay] to end, for postponed jobs, or for a paused queue, and a job that is postponed again does not
	// restart Idle. It waits while the queue probes (see [QueueSettings.OutageGrace]), and tells OnError.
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
	// Name identifies the worker in [Queue.Describe], in up to 128 bytes. The default is the host name, the
	// process id and a counter.
	Name string
	// WaitForStream makes Work wait if the stream does not exist at the start, instead of failing. Idle
	// begins when the stream exists.
	WaitForStream bool
	// OnError is told of problems that do not end the work, such as a missing stream or a handler that hangs.
	// It is called from several goroutines. The default writes to the default [slog.Logger].
	OnError func(error)
}

// Reject wraps a handler's error so that the record becomes a dead letter without further attempts.
func Reject(err error) error { return &verdict{err: err, reject: true} }

// RetryAfter wraps a handler's error so that the record is delivered again after the given delay.
func RetryAfter(err error, delay time.Duration) error { return &verdict{err: err, delay: delay} }

// Postpone returns the error with which a handler has its job delivered again after a delay of up to 7 days.
// The attempt does not count.
func Postpone(delay time.Duration) error {
	return &verdict{err: fmt.Errorf("postponed for %s", delay), postpone: true, delay: delay}
}

// verdict is a handler's error that says what happens to the job.
type verdict struct {
	err      error
	reject   bool
	postpone bool
	delay    time.Duration
}

func (v *verdict) Error() string {
	if v.err == nil {
		return "the handler gave no reason"
	}
	return v.err.Error()
}

func (v *verdict) Unwrap() error { return v.err }

// Work receives jobs and calls handle for each, until ctx ends. It acknowledges a job if handle
// returns nil, and otherwise reports a failed attempt; see also [Reject], [RetryAfter] and [Postpone]. It
// extends the leases while handle runs, and batches the acknowledgements. The handler must not
// settle the job itself. A panic of the handler is a failed attempt, and is written to the default
// [slog.Logger].
//
// The handler's context ends with ctx, after the job timeout, and if the job's lease is lost. When ctx ends, Work
// waits for the running handlers, returns the jobs that were not finished without counting an
// attempt, and returns nil. It retries while the cluster is unavailable. It returns an error if
// the stream or the queue is deleted, the client is closed, or the queue cannot be used.
//
// A lease that cannot be extended in time counts as lost. The job is then delivered again, even if its handler
// returns nil. If the cluster was unavailable, that costs no attempt.
//
// A handler that still runs 1.5 seconds after the job timeout is abandoned: its attempt has failed, it no longer
// counts toward Concurrency, and Work waits for it for at most 30 seconds more. Without a job timeout and with a
// Concurrency above 1, the same happens to a retry 15 seconds after the server has ended its lease.
//
// At most one WorkOptions is used.
func (q *Queue) Work(ctx context.Context, handle func(context.Context, *Job) error, options ...WorkOptions) error {
	w := &worker{
		queue: new(*q), handle: handle, held: map[*Job]*heldJob{}, lastJob: time.Now(),
		freed: make(chan struct{}, 1), leased: make(chan struct{}, 1), finished: make(chan *Job, maxUnacked),
		failed: make(chan struct{}, 1), abandoned: make(chan struct{}, maxAbandoned), postponed: map[jobPlace]bool{},
	}
	if len(options) > 0 {
		w.WorkOptions = options[0]
	}
	if w.Concurrency < 0 {
		return invalidf(q.op("work on"), "the concurrency is %d: it must not be negative", w.Concurrency)
	}
	if len(w.Name) > maxWorkerName || !utf8.ValidString(w.Name) {
		return invalidf(q.op("work on"), "the worker's name must be at most %d bytes of UTF-8", maxWorkerName)
	}
	w.queue.worker = cmp.Or(w.Name, fmt.Sprintf("%s:%d", q.worker, workerCount.Add(1)))
	if w.OnError == nil {
		w.OnError = func(err error) {
			slog.Warn("the worker of a queue has a problem", "stream", q.stream, "group", q.group, "error", err)
		}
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
	w.finishing.Go(func() { w.acknowledge(ctx) })
	helpers.Go(func() { w.extendLeases(background) })
	if w.Drain {
		helpers.Go(func() { w.watchProbing(background) })
	}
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
	w.finishing.Wait()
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
	failed   chan struct{} // Wakes watchProbing after a failed attempt.

	abandoned chan struct{}  // Has an element for each abandoned handler that still runs.
	finishing sync.WaitGroup // The requests that settle jobs, and the waits for abandoned handlers.

	mu        sync.Mutex
	held      map[*Job]*heldJob // The jobs whose leases are extended.
	active    int               // The jobs that wait for a handler or are being handled.
	perJob    time.Duration     // The moving average of a handler's time; 0 before the first job.
	counted   int               // The jobs that count toward Limit: those that are active or were handled.
	lastJob   time.Time
	unstarted []*Job

	// Only Drain needs the rest.
	postponed map[jobPlace]bool // The jobs that this worker has postponed.
	lastRetry time.Time         // When a retry was last seen to be pending.
	probing   bool              // The last description said that the queue probes.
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
		var err error
		if overdue, ok := w.begin(ctx, j, cancel); ok {
			began := time.Now()
			err = w.runUntil(jobCtx, j, overdue)
			took = max(time.Since(began), 1)
			w.finish(ctx, j, err, errors.Is(context.Cause(jobCtx), ErrStaleReceipt))
		}
		cancel(nil)
		w.end(j, err, took)
	}
}

// begin reports whether a job should be handled, and returns its [heldJob.overdue].
func (w *worker) begin(ctx context.Context, j *Job, cancel context.CancelCauseFunc) (*time.Timer, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.held[j]
	if h.cancel = cancel; !h.lost && ctx.Err() == nil {
		h.overdue = w.overdueTimer(j)
		return h.overdue, true
	}
	if delete(w.held, j); !h.lost {
		w.unstarted = append(w.unstarted, j)
	}
	return nil, false
}

// end frees a job's place. Took is the handler's time, or 0 if it did not run.
func (w *worker) end(j *Job, result error, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active--
	if !w.Drain || w.Idle <= 0 || took > 0 && w.noteResult(j, result) {
		w.lastJob = time.Now()
	}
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
