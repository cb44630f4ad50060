package job

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Task is one pass of a [Periodic], or one attempt at an item of a [Queue]. It returns soon after ctx ends.
type Task func(ctx context.Context) error

// ErrAgain says that a task has to be repeated for an ordinary reason. It is scheduled like a failure, but is
// neither counted nor logged as one.
var ErrAgain = errors.New("the work is not finished yet")

// ErrDeferred is [ErrAgain] for work that a limit of its own namespace refuses. The job then does not count as
// stalled either, because an operator has nothing to repair.
var ErrDeferred = errors.New("the work waits for a limit of its namespace")

// End makes a pass the last one of its [Periodic], whose Run then returns err. It may be nil.
func End(err error) error { return &endError{err} }

type endError struct{ result error }

func (*endError) Error() string { return "the job has ended" }

// awaitRetry is the pause after a failed [Periodic.Await] of a job that has no back-off.
const awaitRetry = time.Second

// UntilWoken is the [Periodic.Delay] of a job that has nothing to do at first.
const UntilWoken time.Duration = -1

// Periodic repeats a pass. Name and Pass are required, and at least one of Every, Next, Wake and Await.
type Periodic struct {
	Name Name
	Pass Task

	// Delay is the time until the first pass, unless the job is woken earlier.
	Delay time.Duration
	// Every is the time from the end of one scheduled pass to the next. A pass for which the job was woken does not
	// postpone that. With 0, the job runs only when it is woken.
	Every time.Duration
	// Next replaces Every. It is asked after each pass, and 0 has the same meaning.
	Next func() time.Duration
	// Spacing is the least time between two passes, however often the job is woken.
	Spacing time.Duration
	// Retry schedules the pass after a failed one. Waking the job shortens that wait to Retry.First. Without it,
	// a failure leaves the schedule as it is.
	Retry Backoff

	// Wake starts a pass when it receives; see [Notify].
	Wake <-chan struct{}
	// Await replaces Wake. It blocks until there may be new work, or until its context ends because a pass is due.
	// An error counts like that of a pass.
	Await func(ctx context.Context) error

	// Backlog, if set, returns the number of items that wait.
	Backlog func() int
	// Patience is how long the job may work without a success before it counts as stalled. 0 means [DefaultPatience].
	Patience time.Duration
	// Quiet leaves the logging of failures to the pass.
	Quiet bool
}

// Changes adapts a function that waits for a change in an area after a revision to [Periodic.Await]. Its first call
// gets the zero revision, for which it must return at once.
func Changes[Area, Revision any](changed func(context.Context, Area, Revision) (Revision, error), area Area) func(context.Context) error {
	var seen Revision
	return func(ctx context.Context) error {
		at, err := changed(ctx, area, seen)
		if err == nil {
			seen = at
		}
		return err
	}
}

// RunAll runs jobs until all have returned. The first error ends the others, and is the result.
func RunAll(ctx context.Context, jobs ...func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, run := range jobs {
		group.Go(func() error { return run(ctx) })
	}
	return group.Wait()
}

// Run makes passes until ctx ends, and then returns nil. It returns earlier if a pass returns [End].
func (p Periodic) Run(ctx context.Context) error {
	r := &periodicRun{Periodic: p, timer: time.NewTimer(time.Hour)}
	r.progress = track(ctx, p.Name, &Progress{patience: p.Patience, backlog: p.Backlog, idle: r.unscheduled.Load, dropsFailures: true})
	defer r.progress.Close()
	defer r.timer.Stop()
	if p.Delay != UntilWoken {
		r.due = time.Now().Add(p.Delay)
	}
	for r.wait(ctx) {
		scheduled := r.isDue()
		r.progress.Begin()
		err := p.Pass(ctx)
		if end, ok := errors.AsType[*endError](err); ok {
			r.progress.End(ctx, nil) // The caller reports the result.
			return end.result
		}
		r.progress.End(ctx, err)
		r.plan(scheduled)
		if err == nil {
			r.streak = streak{}
			Sleep(ctx, p.Spacing)
		} else {
			r.backOff(ctx, err)
		}
	}
	return nil
}

// periodicRun is the state of a running [Periodic].
type periodicRun struct {
	Periodic
	progress *Progress
	timer    *time.Timer
	due      time.Time // When the next pass begins at the latest. It is zero if none is scheduled.
	streak   streak

	unscheduled atomic.Bool // It waits, and due is zero.
}

func (r *periodicRun) isDue() bool { return !r.due.IsZero() && !time.Now().Before(r.due) }

// plan schedules the pass that follows a successful one.
func (r *periodicRun) plan(wasScheduled bool) {
	interval := r.Every
	if r.Next != nil {
		interval = r.Next()
	} else if !wasScheduled && !r.due.IsZero() && r.streak.failures == 0 {
		return
	}
	r.due = time.Time{}
	if interval != 0 {
		r.due = time.Now().Add(interval)
	}
}

// backOff logs a failure, schedules the next attempt, and waits for the part of the delay that cannot be cut short.
func (r *periodicRun) backOff(ctx context.Context, err error) {
	if r.Retry.First == 0 {
		r.log(ctx, err)
		Sleep(ctx, r.Spacing)
		return
	}
	delay, lasting := r.streak.fail(r.Retry)
	if lasting {
		r.log(ctx, err)
	}
	r.due = time.Now().Add(delay)
	Sleep(ctx, max(r.Spacing, r.Retry.Delay(1)))
}

func (r *periodicRun) log(ctx context.Context, err error) {
	if !r.Quiet {
		r.progress.Log(ctx, err)
	}
}

// wait returns true when a pass is due or the job was woken, and false when ctx has ended.
func (r *periodicRun) wait(ctx context.Context) bool {
	r.unscheduled.Store(r.due.IsZero())
	switch {
	case ctx.Err() != nil:
	case r.isDue():
		r.takeSignal() // This pass does what it asks for.
	case r.Await != nil:
		if err := r.await(ctx); err != nil {
			r.progress.Note(ctx, err)
			r.backOff(ctx, err)
			if r.Retry.First == 0 {
				Sleep(ctx, awaitRetry)
			}
		}
	default:
		var due <-chan time.Time
		if !r.due.IsZero() {
			r.timer.Reset(time.Until(r.due))
			due = r.timer.C
		}
		select {
		case <-due:
		case <-r.Wake:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

func (r *periodicRun) takeSignal() {
	select {
	case <-r.Wake:
	default:
	}
}

func (r *periodicRun) await(ctx context.Context) error {
	if !r.due.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, r.due)
		defer cancel()
	}
	err := r.Await(ctx)
	if ctx.Err() != nil || r.isDue() {
		return nil
	}
	return err
}

// logAfter is how long failures must delay some work before they are logged. Shorter ones, such as those during
// an election, are only counted.
const logAfter = 10 * time.Second

// streak is the failures in a row of a job or an item.
type streak struct {
	failures int
	since    time.Time
}

// fail counts a failure. It returns the delay until the next attempt, and whether the streak deserves a log line.
func (s *streak) fail(retry Backoff) (delay time.Duration, lasting bool) {
	if s.failures == 0 {
		s.since = time.Now()
	}
	s.failures++
	delay = retry.Delay(s.failures)
	return delay, time.Since(s.since)+delay >= logAfter
}
