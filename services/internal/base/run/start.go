package run

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// startPause is the time between two attempts of [RetryAtStart].
const startPause = 250 * time.Millisecond

// Start says how a starting broker waits for the catalog. All exported fields are required.
type Start struct {
	Limit  time.Duration // How long one call is repeated.
	Logger *slog.Logger
	// Retry is called after each failure, and returns false if no attempt can succeed any more.
	Retry func() bool

	ctx    context.Context
	giveUp context.CancelCauseFunc
}

type startKey struct{}

// Run calls open with a context in which [RetryAtStart] repeats calls. The first call that reaches the
// limit ends the context, so that nested retries do not multiply the wait.
func (s Start) Run(ctx context.Context, open func(context.Context) error) error {
	s.ctx, s.giveUp = context.WithCancelCause(context.WithValue(ctx, startKey{}, &s))
	defer s.giveUp(nil)
	err := open(s.ctx)
	if s.ctx.Err() != nil && ctx.Err() == nil && err != nil {
		return context.Cause(s.ctx)
	}
	return err
}

// RetryAtStart repeats a call to the catalog while it gets no answer, or fails with one of the further
// errors. The call must be safe to repeat after it was applied. Outside [Start.Run] it is made once.
func RetryAtStart(ctx context.Context, call func() error, further ...error) error {
	s, starting := ctx.Value(startKey{}).(*Start)
	if !starting {
		return call()
	}
	kinds := append([]error{meta.ErrUnavailable, meta.ErrUnknown, context.DeadlineExceeded}, further...)
	for began, first := time.Now(), true; ; first = false {
		err := call()
		temporary := slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
		if !temporary || ctx.Err() != nil || s.ctx.Err() != nil || !s.Retry() {
			return err
		}
		if time.Since(began) >= s.Limit {
			s.giveUp(fmt.Errorf("the catalog did not answer for %v: %w; more than half of its members must run, and --catalog-wait extends the wait", s.Limit, err))
			return err
		}
		if first {
			s.Logger.Warn("waiting for the catalog to answer", "error", err)
		}
		job.Sleep(ctx, startPause)
	}
}
