package stall

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhenALimitExpires(t *testing.T) {
	const s = time.Second
	steps := func(ctx context.Context) {
		for range 5 {
			time.Sleep(9 * s)
			Progress(ctx)
		}
	}
	for name, c := range map[string]struct {
		work func(context.Context)
		want time.Duration
	}{
		"no progress":    {func(context.Context) {}, 10 * s},
		"steps":          {steps, 55 * s},
		"detached steps": {func(ctx context.Context) { steps(Detach(ctx)) }, 10 * s},
		"steps under an inner limit": {func(ctx context.Context) {
			ctx, cancel := WithTimeout(ctx, time.Hour)
			defer cancel()
			steps(ctx)
		}, 55 * s},
		"a long attempt that succeeds": {func(ctx context.Context) {
			defer Hold(ctx)()
			time.Sleep(30 * s)
			Progress(ctx)
		}, 40 * s},
		"overlapping attempts that fail": {func(ctx context.Context) {
			for range 10 {
				time.AfterFunc(7*s, Hold(ctx))
				time.Sleep(4 * s)
			}
		}, 15 * s},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := WithTimeout(t.Context(), 10*s)
				defer cancel()
				derived, stop := context.WithCancel(ctx)
				defer stop()
				began := time.Now()
				go c.work(derived)
				<-derived.Done()
				if got := time.Since(began); got != c.want {
					t.Errorf("the limit expired after %v, want %v", got, c.want)
				}
				for _, err := range []error{ctx.Err(), context.Cause(ctx), derived.Err(), context.Cause(derived)} {
					if !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("error = %v, want DeadlineExceeded", err)
					}
				}
				time.Sleep(time.Minute)
			})
		})
	}
}

func TestALimitEndsWithItsParent(t *testing.T) {
	parent, end := context.WithCancelCause(t.Context())
	ctx, cancel := WithTimeout(parent, time.Hour)
	defer cancel()
	why := errors.New("closed")
	end(why)
	if !errors.Is(ctx.Err(), context.Canceled) || !errors.Is(context.Cause(ctx), why) {
		t.Errorf("error and cause = %v and %v, want Canceled and %v", ctx.Err(), context.Cause(ctx), why)
	}
}
