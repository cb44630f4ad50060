package s3

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"
	"golang.org/x/time/rate"

	"github.com/varve-io/varve/tiering/bucket"
)

// firstWait is the longest that the first attempt of a call waits for its turn.
const firstWait = 100 * time.Millisecond

// class is one kind of calls with a retry budget of its own, so that none of them
// starves another.
//
//	well --failure--> failing: retries pass at the limiter's rate
//	failing --any answer that shows the store at work--> well: all who wait pass
type class struct {
	name    string
	budget  Budget
	backoff time.Duration
	events  Events
	renew   func() // credentials were refused
	limiter *rate.Limiter

	patience func(size int64) []time.Duration

	mu     sync.Mutex
	last   error         // why the class fails; nil when well
	healed chan struct{} // closed when the class is well again; nil when well
}

func newClass(name string, budget Budget, opts Options, renew func()) *class {
	return &class{name: name, budget: budget, backoff: opts.MaxBackoff, events: opts.Events, renew: renew, patience: opts.patience,
		limiter: rate.NewLimiter(rate.Limit(budget.PerSecond), max(1, int(budget.PerSecond)))}
}

// do runs attempt until it succeeds, its verdict is final, the budget is used up or
// ctx ends. Size is how many bytes an attempt stores. The error is the last attempt's verdict.
func (c *class) do(ctx context.Context, request string, size int64, attempt func(context.Context) error) error {
	var last *verdict
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		if err := c.admit(ctx, last == nil); err != nil {
			if last == nil {
				last = err
			}
			return struct{}{}, backoff.Permanent(err)
		}
		err := c.try(ctx, request, size, attempt)
		if err == nil {
			c.note(nil)
			return struct{}{}, nil
		}
		last = classify(err)
		c.note(last)
		if ctx.Err() != nil || !last.retry {
			return struct{}{}, backoff.Permanent(last)
		}
		return struct{}{}, last
	}, backoff.WithBackOff(c.pace()), backoff.WithMaxElapsedTime(c.budget.For), backoff.WithNotify(func(err error, wait time.Duration) {
		if c.events.Retry != nil {
			c.events.Retry(request, err, wait)
		}
	}))
	switch {
	case err == nil:
		return nil
	case last != nil:
		return last
	}
	return classify(err)
}

// pace is the waits between attempts: from 100 ms, doubled, half of it by chance.
func (c *class) pace() backoff.BackOff {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval = min(100*time.Millisecond, c.backoff)
	b.Multiplier = 2
	b.RandomizationFactor = 0.5
	b.MaxInterval = c.backoff
	return b
}

// admit waits for a turn while the class fails. Nothing is sent for a context that has
// ended. A call's first attempt waits only briefly, because the failures may concern other
// objects.
func (c *class) admit(ctx context.Context, first bool) *verdict {
	if ctx.Err() != nil {
		return &verdict{kind: bucket.ErrUnavailable, err: context.Cause(ctx), own: true, advice: "the call was canceled before a request was sent"}
	}
	c.mu.Lock()
	last, healed := c.last, c.healed
	c.mu.Unlock()
	if healed == nil {
		return nil
	}
	// Another call's failure explains the wait, but its kind says nothing about this call.
	last = errors.New(last.Error())
	turn := c.limiter.Reserve()
	wait := turn.Delay()
	if wait == 0 {
		return nil
	}
	if first && wait > firstWait {
		turn.Cancel()
		wait = firstWait
	} else if wait > c.budget.For {
		turn.Cancel()
		return &verdict{kind: bucket.ErrUnavailable, err: last, advice: "too many calls wait for the store; try again later"}
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-healed:
		turn.Cancel()
		return nil
	case <-ctx.Done():
		turn.Cancel()
		return &verdict{kind: bucket.ErrUnavailable, err: errors.Join(context.Cause(ctx), last), advice: "recent requests to the store failed; try again later"}
	}
}

// note takes the outcome of a request.
func (c *class) note(v *verdict) {
	if v != nil && v.renew {
		c.renew()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch sick := v != nil && v.sick; {
	case sick && c.healed == nil:
		c.last, c.healed = v, make(chan struct{})
	case sick:
		c.last = v
	case c.healed != nil && (v == nil || !v.own):
		close(c.healed)
		c.last, c.healed = nil, nil
	}
}
