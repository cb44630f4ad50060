package sdk

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const (
	// prefetchFor is how much work a worker leases ahead, measured in its handlers' time. Slow jobs
	// are therefore not leased ahead at all, and other workers can take them.
	prefetchFor = 20 * time.Millisecond
	// receiveGrace is how long a worker that stops waits for a receive that is in flight.
	receiveGrace = 200 * time.Millisecond
	// stopGrace is how long a worker that stops may take to settle a job.
	stopGrace = 10 * time.Second
	// maxUnacked is the number of finished jobs, beyond those of one request, at which handlers
	// wait for the acknowledgements.
	maxUnacked = 2 * maxJobs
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
// settle the job itself.
//
// The handler's context ends with ctx, and also if the job's lease is lost. When ctx ends, Work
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
	if len(w.unstarted) > 0 {
		bounded, cancel := context.WithTimeout(background, stopGrace)
		q.nack(bounded, w.unstarted, &varvev1.NackRequest{Release: true}) // After a failure the leases expire.
		cancel()
	}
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
	freed    chan struct{} // Wakes fetch when a handler has finished a job.
	leased   chan struct{} // Wakes extendLeases when there are new leases.

	mu        sync.Mutex
	held      map[*Job]*heldJob // The jobs whose leases are extended.
	active    int               // The jobs that wait for a handler or are being handled.
	perJob    time.Duration     // The moving average of a handler's time; 0 before the first job.
	lastJob   time.Time
	unstarted []*Job
}

type heldJob struct {
	extendAt time.Time
	lost     bool
	cancel   context.CancelCauseFunc // Nil before the handler starts.
}

func wakeWorker(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// demand returns how many jobs to lease now, and for how long the worker has had no job.
func (w *worker) demand() (jobs int, idle time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ahead := 0
	if w.perJob > 0 {
		ahead = int(min(prefetchFor*time.Duration(w.Concurrency)/w.perJob, maxJobs))
	}
	if w.active == 0 {
		idle = time.Since(w.lastJob)
	}
	if jobs = w.Concurrency + ahead - w.active; jobs < ahead/2 {
		return 0, idle // The handlers have enough to do until a larger request is possible.
	}
	return min(jobs, maxJobs), idle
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
	for total := 0; ctx.Err() == nil && (w.Limit <= 0 || total < w.Limit); {
		limit, idle := w.demand()
		if limit <= 0 {
			select {
			case <-w.freed:
				continue
			case <-ctx.Done():
				return nil
			}
		}
		wait := maxQueueWait
		if w.Idle > 0 {
			wait = min(wait, max(w.Idle-idle, 0))
		}
		if w.Limit > 0 {
			limit = min(limit, w.Limit-total)
		}
		jobs, err := w.queue.receive(receiving, limit, wait, &incarnation)
		if err != nil {
			return err
		}
		if _, idle := w.demand(); len(jobs) == 0 && w.Idle > 0 && idle >= w.Idle {
			return nil
		}
		w.hold(jobs)
		total += len(jobs)
	}
	return nil
}

func (w *worker) hold(jobs []*Job) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for _, j := range jobs {
		w.held[j] = &heldJob{extendAt: now.Add(j.Lease / 3)}
		w.active++
		w.jobs <- j
	}
	wakeWorker(w.leased)
}

func (w *worker) runHandler(ctx context.Context) {
	for j := range w.jobs {
		jobCtx, cancel := context.WithCancelCause(ctx)
		var took time.Duration
		if w.begin(ctx, j, cancel) {
			began := time.Now()
			err := w.handle(jobCtx, j)
			took = max(time.Since(began), 1)
			w.finish(ctx, j, err)
		}
		cancel(nil)
		w.end(took)
	}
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
		jobs := []*Job{j}
		for len(w.finished) > 0 && len(jobs) < maxJobs {
			jobs = append(jobs, <-w.finished)
		}
		overlap(&requests, time.Second, func() {
			ctx, cancel := settleContext(ctx)
			defer cancel()
			w.report(jobs, w.queue.ack(ctx, jobs))
		})
	}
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

// extendLeases extends each lease after a third of its time, until ctx ends.
func (w *worker) extendLeases(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	for {
		due, next := w.dueLeases()
		if len(due) > 0 {
			requests.Go(func() { w.extend(ctx, due) })
		}
		select {
		case <-time.After(next):
		case <-w.leased:
		case <-ctx.Done():
			return
		}
	}
}

// dueLeases returns the jobs whose leases are to be extended now, and the time until the next is.
func (w *worker) dueLeases() (due []*Job, next time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, next := time.Now(), time.Hour
	for j, h := range w.held {
		if h.lost {
			continue
		}
		if h.extendAt.Sub(now) <= j.Lease/12 { // Leases that are nearly due share the request.
			due, h.extendAt = append(due, j), now.Add(j.Lease/3)
		}
		next = min(next, h.extendAt.Sub(now))
	}
	return due, next
}

func (w *worker) extend(ctx context.Context, jobs []*Job) {
	ctx, cancel := context.WithTimeout(ctx, max(jobs[0].Lease, time.Second))
	defer cancel()
	// The lease is named, because the queue's setting may have been shortened since.
	outcomes := w.queue.extend(ctx, jobs, jobs[0].Lease)
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, err := range outcomes {
		if h := w.held[jobs[i]]; h != nil && errors.Is(err, ErrStaleReceipt) {
			if h.lost = true; h.cancel != nil {
				h.cancel(ErrStaleReceipt)
			}
		}
	}
}
