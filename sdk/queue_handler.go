package sdk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path"
	"runtime"
	"runtime/debug"
	"time"
)

// This file has the part of a worker that calls a handler, which may panic or hang.

const (
	// timeoutGrace is how long a handler may outlast the job timeout. The failure must be reported before the
	// lease ends, which is two seconds after the timeout.
	timeoutGrace = 1500 * time.Millisecond
	// lostGrace is how long a retry without a job timeout may outlast its lease.
	lostGrace = 15 * time.Second
	// abandonedWait is for how long an abandoned handler keeps [Queue.Work] from returning.
	abandonedWait = 30 * time.Second
	// maxAbandoned is enough for all attempts of one job. Further handlers that hang keep their slots.
	maxAbandoned = 1000
	// stackHeading separates the reason of a failure from the stack of its panic.
	stackHeading = "\nGo stack:\n"
)

// overdueTimer returns the timer that abandons a job's handler, or nil if the handler keeps its slot.
func (w *worker) overdueTimer(j *Job) *time.Timer {
	switch {
	case j.Timeout > 0:
		return time.NewTimer(j.Timeout + timeoutGrace)
	case j.Attempt > 1 && w.Concurrency > 1:
		return time.NewTimer(math.MaxInt64) // The loss of the lease resets it.
	}
	return nil
}

// runUntil is run, but abandons the handler when a timer fires. The timer may be nil.
func (w *worker) runUntil(ctx context.Context, j *Job, overdue *time.Timer) error {
	if overdue == nil {
		return w.run(ctx, j)
	}
	defer overdue.Stop()
	result := errors.New("the handler ended its goroutine")
	running, ended := context.WithCancel(context.Background())
	go func() {
		defer ended()
		result = w.run(ctx, j)
	}()
	select {
	case <-running.Done():
		return result
	case <-overdue.C:
	}
	cause := ErrJobTimeout
	if j.Timeout == 0 {
		cause = ErrStaleReceipt
	}
	w.OnError(fmt.Errorf("offset %d in shard %d: %w, but its handler is still running", j.Offset, j.Shard, cause))
	select {
	case <-running.Done():
		return result
	case w.abandoned <- struct{}{}:
	}
	context.AfterFunc(running, func() { <-w.abandoned })
	w.finishing.Go(func() { _ = sleep(running, abandonedWait) })
	return cause
}

// run calls the handler, and turns its panic into an error.
func (w *worker) run(ctx context.Context, j *Job) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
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

// panicError describes the current panic within the size of a reason. The stack gets at least half of that.
func panicError(value any) error {
	text := clipReason(fmt.Sprint("panic: ", value))
	text = clipReason(text[:min(len(text), maxReason/2)]) + stackHeading
	var callers [32]uintptr
	// Skip Callers, this function, the deferred one and the runtime's panic.
	frames := runtime.CallersFrames(callers[:runtime.Callers(4, callers[:])])
	for f, more := frames.Next(); more; f, more = frames.Next() { // The last frame is the runtime's.
		line := fmt.Sprintf("%s (%s:%d)\n", path.Base(f.Function), path.Base(f.File), f.Line)
		if len(text)+len(line) > maxReason {
			break
		}
		text += line
	}
	return errors.New(text)
}
