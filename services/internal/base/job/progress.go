package job

import (
	"context"
	"errors"
	"sync"
	"time"
)

// DefaultPatience is how long a job may work without a success before it counts as stalled.
const DefaultPatience = 15 * time.Minute

// Progress records the work of one runner under a job's name. It is safe for concurrent use. A nil Progress
// records nothing.
type Progress struct {
	job      *record
	patience time.Duration
	backlog  func() int // It may be nil.
	queue    *Queue     // It is nil for other runners.
	// idle reports that the runner has no further attempt in view. It is nil if that is not known.
	idle func() bool
	// dropsFailures says that failed work is not kept, but is probably asked for again soon.
	dropsFailures bool

	mu      sync.Mutex
	running int
	waiting time.Time // Since when there has been work and no success, or zero.
	ended   time.Time // The end of the last attempt.
}

// Track enters a runner into the registry of ctx, until [Progress.Close]. Patience and backlog are as in [Periodic].
func Track(ctx context.Context, name Name, patience time.Duration, backlog func() int) *Progress {
	p := &Progress{patience: patience, backlog: backlog}
	if backlog != nil {
		p.idle = func() bool { return backlog() == 0 }
	}
	return track(ctx, name, p)
}

func track(ctx context.Context, name Name, p *Progress) *Progress {
	r, _ := ctx.Value(registryKey{}).(*Registry)
	if r == nil {
		return nil
	}
	if p.patience == 0 {
		p.patience = DefaultPatience
	}
	p.job = r.record(name)
	p.job.add(p)
	return p
}

// Close removes the runner. The counts of its job stay.
func (p *Progress) Close() {
	if p != nil {
		p.job.remove(p)
	}
}

// Begin notes the start of an attempt. [Progress.End] must follow.
func (p *Progress) Begin() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running++
	if p.waiting.IsZero() {
		p.waiting = time.Now()
	}
}

// End notes the result of an attempt. Ctx is that of the runner, whose end explains any error.
func (p *Progress) End(ctx context.Context, err error) {
	if p == nil {
		return
	}
	if err == nil || isFailure(ctx, err) {
		p.job.count(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running--
	p.ended = time.Now()
	switch {
	case err != nil && !errors.Is(err, ErrDeferred):
	case p.running > 0:
		p.waiting = time.Now()
	default:
		p.waiting = time.Time{}
	}
}

// Note is [Progress.Begin] and [Progress.End] together, for a runner whose backlog includes the work in progress.
func (p *Progress) Note(ctx context.Context, err error) {
	p.Begin()
	p.End(ctx, err)
}

// Log writes a failure to the log, unless one of the same job was written recently.
func (p *Progress) Log(ctx context.Context, err error) {
	if p != nil && isFailure(ctx, err) {
		p.job.log(err)
	}
}

func isFailure(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() == nil && !errors.Is(err, ErrAgain) && !errors.Is(err, ErrDeferred)
}

// addTo adds the runner's present state to that of its job.
func (p *Progress) addTo(s *Status) {
	backlog := 0
	if p.backlog != nil {
		backlog = p.backlog()
	}
	idle := p.idle != nil && p.idle()
	p.mu.Lock()
	defer p.mu.Unlock()
	mayReturn := p.dropsFailures && time.Since(p.ended) < p.patience/3
	if idle && p.running == 0 && !mayReturn {
		p.waiting = time.Time{} // The work that failed is no longer needed.
	}
	s.Backlog += backlog
	s.Running += p.running
	if !p.waiting.IsZero() {
		waiting := time.Since(p.waiting)
		s.Waiting = max(s.Waiting, waiting)
		s.Stalled = s.Stalled || waiting >= p.patience
	}
}
