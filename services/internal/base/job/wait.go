package job

import (
	"context"
	"time"
)

// Sleep waits until d has passed or ctx has ended. It reports whether ctx goes on.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// Notify signals a channel with a capacity of one. It does not block, so signals that nobody has taken become one.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Backoff is a delay that doubles with each failure in a row, from First up to Max.
type Backoff struct {
	First, Max time.Duration
}

// Constant returns the back-off that always waits for d.
func Constant(d time.Duration) Backoff { return Backoff{First: d, Max: d} }

// After returns the delay that follows one of a length, which is 0 before the first failure.
func (b Backoff) After(last time.Duration) time.Duration { return min(max(2*last, b.First), b.Max) }

// Delay returns how long to wait after a number of failures in a row. It is 0 after none.
func (b Backoff) Delay(failures int) time.Duration {
	if failures <= 0 || b.First <= 0 {
		return 0
	}
	delay := b.First
	for i := 1; i < failures && delay < b.Max; i++ {
		delay *= 2
	}
	return min(delay, b.Max)
}
