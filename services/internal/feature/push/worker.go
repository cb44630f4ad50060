package push

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	background "github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

const (
	// A worker leases this much work ahead, and gives back the jobs that have waited maxQueued for a call.
	leaseAhead, maxQueued = 20 * time.Millisecond, time.Second
	// retryPause follows a failure to lease or settle jobs, and placePause a lack of places.
	retryPause, placePause = 200 * time.Millisecond, 20 * time.Millisecond
	// queueTimeout bounds the leasing or settling of jobs, and stopTimeout the settling after a stop has ended the calls.
	queueTimeout, stopTimeout = 30 * time.Second, time.Second
)

// job is a leased record.
type job struct {
	message
	receipt         queue.Receipt
	lease, timeout  time.Duration
	leased, renewed time.Time
	purged          func() bool        // It may be nil.
	cancel          context.CancelFunc // It is set when the call begins.
}

func (j *job) places() int { return 1 + len(j.body)/PlaceBytes }

// worker pushes the jobs of a queue in one shard. One goroutine owns the fields from held on, and does no I/O.
type worker struct {
	service  *Service
	activity *activity
	queue    queue.Ref
	id       meta.ShardID
	events   chan func() // The results of tasks.

	held                        map[*job]struct{} // The jobs that are not settled.
	waiting, done               []*job            // They wait for a call, and for their acknowledgement.
	tasks, calls                int               // A failed call counts until it is settled.
	running                     int               // The calls that the receiver may be working on.
	fetching, acking, extending bool
	idle                        bool          // The last fetch found no job.
	perCall                     time.Duration // A moving average, or 0 if nothing is to be leased ahead.
	throttle                    throttle
	lastCall                    time.Time // When the newest call began, or the throttle was last relaxed.
	pauses                      int       // No call begins while the pause after a refusal lasts.
	ticker                      *time.Ticker
	tick                        time.Duration
}

// start runs a task in a goroutine. The worker's goroutine then runs the function that it returns.
func (w *worker) start(task func() func()) {
	w.tasks++
	go func() { w.events <- task() }()
}

// until returns a context that also ends some time after another.
func until(ctx, other context.Context, after time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(other, func() { time.AfterFunc(after, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}

// run returns when the worker holds no job and finds none.
func (w *worker) run(ctx context.Context) {
	s := w.service
	fetching, endFetching := until(ctx, s.stopping, 0)
	defer endFetching()
	calling, endCalling := until(ctx, s.aborted, 0)
	defer endCalling()
	ctx, endSettling := until(ctx, s.aborted, stopTimeout)
	defer endSettling()
	w.idle, w.tick, w.ticker = false, maxQueued/2, time.NewTicker(maxQueued/2)
	defer w.ticker.Stop()
	for {
		p, active := s.queues.ActivePush(w.id, w.queue.Group)
		if !active || fetching.Err() != nil {
			w.giveBack(ctx)
		}
		allowed := w.allowed(&p)
		for len(w.waiting) > 0 && w.calls < allowed {
			w.call(ctx, calling, p, w.waiting[0])
			w.waiting[0], w.waiting = nil, w.waiting[1:]
		}
		if n := w.wanted(allowed); n > 0 && !w.fetching && fetching.Err() == nil && (!w.idle || len(w.held) > 0) {
			w.fetch(fetching, n)
		}
		if w.ackDue() {
			w.acknowledge(ctx)
		}
		if w.tasks == 0 {
			return
		}
		select {
		case apply := <-w.events:
			w.tasks--
			for apply(); len(w.events) > 0; w.tasks-- {
				(<-w.events)()
			}
		case <-w.ticker.C:
			w.keepLeases(ctx)
			if w.throttle.relax(w.running, time.Since(w.lastCall)) {
				w.lastCall = time.Now()
			}
		}
	}
}

// allowed returns the most calls at once.
func (w *worker) allowed(p *queue.Push) int {
	if w.pauses > 0 {
		return 0
	}
	return w.throttle.allowed(max(int(p.Concurrency), 1))
}

// wanted returns how many jobs to lease now.
func (w *worker) wanted(concurrency int) int {
	ahead := 0
	if w.perCall > 0 {
		ahead = int(min(time.Duration(concurrency)*leaseAhead/w.perCall, queue.MaxRecords))
	}
	if len(w.waiting) > ahead/2 {
		return 0
	}
	return min(concurrency+ahead-w.calls-len(w.waiting), queue.MaxRecords)
}

func (w *worker) fetch(ctx context.Context, limit int) {
	w.fetching = true
	hasNone := len(w.held) == 0
	w.start(func() func() {
		jobs, pause := w.lease(ctx, limit, hasNone)
		background.Sleep(ctx, pause)
		return func() {
			w.fetching, w.idle, w.waiting = false, len(jobs) == 0, append(w.waiting, jobs...)
			for _, j := range jobs {
				w.held[j] = struct{}{}
				if j.lease/6 < w.tick {
					w.tick = j.lease / 6
					w.ticker.Reset(w.tick)
				}
			}
		}
	})
}

// lease returns jobs, or else how long to wait before the next attempt.
func (w *worker) lease(ctx context.Context, limit int, hasNone bool) (jobs []*job, pause time.Duration) {
	s := w.service
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	if ready, err := s.queues.Await(ctx, w.queue, w.id); !ready || err != nil {
		return nil, s.pauseAfter(err)
	}
	p, active := s.queues.ActivePush(w.id, w.queue.Group)
	if !active {
		return nil, retryPause
	}
	if _, _, err := s.opts.Allow.checkURL(p.URL); err != nil {
		s.note(w.queue, w.activity, err.Error())
		return nil, time.Second
	}
	if limit = s.reserve(w.activity, limit, hasNone); limit == 0 {
		return nil, placePause
	}
	deliveries, err := s.queues.Take(ctx, w.queue, w.id, limit)
	places, now := 0, time.Now()
	for i := range deliveries {
		d := &deliveries[i]
		j := &job{
			message: newMessage(w.queue, &d.Delivery), receipt: d.Receipt, lease: d.Lease, timeout: d.JobTimeout,
			leased: now, renewed: now, purged: d.Purged,
		}
		jobs, places = append(jobs, j), places+j.places()
	}
	s.addPlaces(w.activity, places-limit)
	return jobs, s.pauseAfter(err)
}

func (s *Service) pauseAfter(err error) time.Duration {
	if err == nil {
		return 0
	}
	s.metrics.failures.Inc()
	return retryPause
}

// call begins the call of a job.
func (w *worker) call(ctx, calling context.Context, p queue.Push, j *job) {
	s := w.service
	calling, j.cancel = context.WithCancel(calling)
	w.calls++
	w.running++
	w.lastCall = time.Now()
	w.start(func() func() {
		defer j.cancel()
		began := time.Now()
		r := s.call(calling, &p, j)
		took := max(time.Since(began), time.Microsecond)
		s.metrics.seconds.Observe(took.Seconds())
		if r.Action != queue.Release {
			s.note(w.queue, w.activity, r.Reason)
		}
		if wait := time.Until(r.busyUntil); wait > 0 {
			background.Sleep(calling, wait)
		}
		return func() {
			w.running--
			if r.Action == queue.Ack {
				w.succeeded(j, int(p.Concurrency), took)
			} else {
				w.failed(ctx, j, int(p.Concurrency), r)
			}
		}
	})
}

// succeeded adds a job to the next acknowledgement.
func (w *worker) succeeded(j *job, concurrency int, took time.Duration) {
	w.service.metrics.byAction[queue.Ack].Inc()
	w.throttle.succeeded(j.receipt.Offset, concurrency, took)
	w.calls--
	w.done = append(w.done, j)
	w.perCall = (7*cmp.Or(w.perCall, took) + took) / 8
}

// failed settles a job that is not done. That is stored before the next call takes its turn.
func (w *worker) failed(ctx context.Context, j *job, concurrency int, r result) {
	how := r.Settlement
	if r.refused() {
		v := w.throttle.refused(j.receipt.Offset, w.running, concurrency)
		if v.free && r.status == http.StatusTooManyRequests && how.Action == queue.Nack {
			how = queue.Settlement{Action: queue.Postpone, Duration: v.delay, Reason: r.Reason}
		}
		w.pause(ctx, v.pause)
	} else if r.status != 0 {
		w.throttle.admitted(j.receipt.Offset)
	}
	w.service.metrics.byAction[how.Action].Inc()
	if remaining := time.Until(r.busyUntil); remaining > 0 { // A stop has ended the wait for the call's timeout.
		how = queue.Settlement{Action: queue.Postpone, Duration: remaining}
	}
	w.start(func() func() {
		w.settle(ctx, how, j)
		return func() {
			w.calls--
			w.perCall = 0
			w.forget(j)
		}
	})
}

// pause lets no call begin for a time.
func (w *worker) pause(ctx context.Context, length time.Duration) {
	if length == 0 {
		return
	}
	w.pauses++
	w.start(func() func() {
		ctx, cancel := until(ctx, w.service.stopping, 0)
		defer cancel()
		background.Sleep(ctx, length)
		return func() { w.pauses-- }
	})
}

// ackDue reports whether to acknowledge now. Each acknowledgement is a commit, so finished jobs are gathered
// until they are as many as those that wait for a call. If calls hang, those are given back after maxQueued.
func (w *worker) ackDue() bool {
	return len(w.done) > 0 && !w.acking && len(w.done) >= len(w.waiting)
}

// acknowledge settles the finished jobs. Those that finish meanwhile go into the next request.
func (w *worker) acknowledge(ctx context.Context) {
	jobs := w.done
	w.done, w.acking = nil, true
	w.start(func() func() {
		w.settle(ctx, queue.Settlement{Action: queue.Ack}, jobs...)
		return func() {
			w.acking = false
			w.forget(jobs...)
		}
	})
}

// giveBack releases the jobs that wait for a call.
func (w *worker) giveBack(ctx context.Context) {
	if jobs := w.waiting; len(jobs) > 0 {
		w.waiting, w.perCall = nil, 0
		w.start(func() func() {
			w.settle(ctx, queue.Settlement{Action: queue.Release}, jobs...)
			return func() { w.forget(jobs...) }
		})
	}
}

func (w *worker) forget(jobs ...*job) {
	places := 0
	for _, j := range jobs {
		delete(w.held, j)
		places += j.places()
	}
	w.service.addPlaces(w.activity, -places)
}

// keepLeases extends each lease after a third of its time. It ends the calls whose jobs another leader may deliver.
func (w *worker) keepLeases(ctx context.Context) {
	due := slices.DeleteFunc(slices.Collect(maps.Keys(w.held)), func(j *job) bool { return time.Since(j.renewed) < j.lease/3 })
	late := len(w.waiting) > 0 && time.Since(w.waiting[0].leased) >= maxQueued
	how := queue.Settlement{Action: queue.Extend}
	for _, j := range due {
		how.Duration = max(how.Duration, j.lease) // The queue's setting may have been shortened since.
		if lost := time.Since(j.renewed) >= j.lease; lost && j.cancel != nil {
			j.cancel()
		} else if lost {
			late = true
		}
	}
	if late {
		w.giveBack(ctx)
	}
	if len(due) == 0 || w.extending {
		return
	}
	w.extending = true
	w.start(func() func() {
		asked := time.Now()
		outcomes := w.settle(ctx, how, due...)
		return func() {
			w.extending = false
			for i, err := range outcomes {
				if err == nil {
					due[i].renewed = asked
				} else if isLost(err) {
					due[i].renewed = time.Time{}
				}
			}
		}
	})
}

// settle outlasts a change of leader. If it fails for longer, the leases expire.
func (w *worker) settle(ctx context.Context, how queue.Settlement, jobs ...*job) []error {
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	for _, j := range jobs {
		how.Receipts = append(how.Receipts, j.receipt)
	}
	for {
		outcomes := w.service.queues.Settle(ctx, w.queue, how)
		err := outcomes[0] // An error of the shard is that of all receipts.
		if err == nil || isLost(err) || ctx.Err() != nil {
			return outcomes
		}
		background.Sleep(ctx, w.service.pauseAfter(err))
	}
}

func isLost(err error) bool {
	return errors.Is(err, queue.ErrStaleReceipt) || errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted)
}
