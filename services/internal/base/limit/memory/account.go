package memory

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
)

// Account counts the memory that one row holds. It is safe for concurrent use. A nil account counts
// nothing and admits everything.
type Account struct {
	controller *Controller // Nil if the account stands alone.
	row        Row
	used       atomic.Int64
	waiting    atomic.Int32 // The length of waiters.

	mu       sync.Mutex
	waiters  list.List // Of *waiter, oldest first.
	meter    func() int64
	shrinkTo func(allowance int64)
}

// waiter is a call of [Account.Take] whose bytes did not fit.
type waiter struct {
	bytes    int64
	admitted chan struct{} // Closed when they have been charged.
}

// NewAccount returns an account of a constant size that belongs to no controller.
func NewAccount(size int64) *Account { return &Account{row: Row{Share: size, Max: size, kind: work}} }

// Used returns the bytes that are charged.
func (a *Account) Used() int64 {
	if a == nil {
		return 0
	}
	return a.used.Load()
}

// Max returns the maximum of the row.
func (a *Account) Max() int64 {
	if a == nil {
		return Unlimited
	}
	return a.row.Max
}

// Allowance returns the bytes that the account may hold now. It may be less than it holds.
func (a *Account) Allowance() int64 {
	if a == nil || a.controller == nil {
		return a.Max()
	}
	return a.controller.allowance(a)
}

// Add charges bytes whether or not they fit, or gives them back if the number is negative.
func (a *Account) Add(bytes int64) {
	if a == nil || bytes == 0 {
		return
	}
	a.used.Add(bytes)
	if bytes < 0 {
		a.admitWaiting()
	}
}

// TryTake charges bytes if they fit and no call of [Account.Take] waits, and reports whether it did.
func (a *Account) TryTake(bytes int64) bool {
	if a == nil {
		return true
	}
	return a.waiting.Load() == 0 && a.charge(bytes)
}

// charge charges bytes if they fit. Anything fits into an empty account.
func (a *Account) charge(bytes int64) bool {
	for {
		used := a.used.Load()
		if used > 0 && used+bytes > a.Allowance() {
			return false
		}
		if a.used.CompareAndSwap(used, used+bytes) {
			return true
		}
	}
}

// Take charges bytes as soon as they fit, in the order of the calls. It fails only if ctx ends.
func (a *Account) Take(ctx context.Context, bytes int64) error {
	if a.TryTake(bytes) {
		return nil
	}
	w := &waiter{bytes: bytes, admitted: make(chan struct{})}
	a.mu.Lock()
	place := a.waiters.PushBack(w)
	a.waiting.Add(1)
	a.mu.Unlock()
	a.admitWaiting() // Bytes may have been given back before this call was in the list.
	select {
	case <-w.admitted:
		return nil
	case <-ctx.Done():
	}
	a.mu.Lock()
	select {
	case <-w.admitted:
		a.used.Add(-bytes)
	default:
		a.waiters.Remove(place)
		a.waiting.Add(-1)
	}
	a.mu.Unlock()
	a.admitWaiting()
	return context.Cause(ctx)
}

// admitWaiting charges the oldest waiters while they fit.
func (a *Account) admitWaiting() {
	if a.waiting.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.waiters.Len() > 0 {
		w := a.waiters.Front().Value.(*waiter)
		if !a.charge(w.bytes) {
			return
		}
		a.waiters.Remove(a.waiters.Front())
		a.waiting.Add(-1)
		close(w.admitted)
	}
}

// MeasureWith makes each step of the controller read the account's use from meter. It is for a user that
// bounds and counts its memory itself.
func (a *Account) MeasureWith(meter func() int64) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.meter = meter
}

// ShrinkWith makes a step of the controller call shrinkTo if the account holds more than its allowance.
func (a *Account) ShrinkWith(shrinkTo func(allowance int64)) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.shrinkTo = shrinkTo
}

func (a *Account) sample() {
	a.mu.Lock()
	meter := a.meter
	a.mu.Unlock()
	if meter != nil {
		a.used.Store(meter())
	}
}

func (a *Account) shrink() {
	a.mu.Lock()
	shrinkTo := a.shrinkTo
	a.mu.Unlock()
	if allowance := a.Allowance(); shrinkTo != nil && a.Used() > allowance {
		shrinkTo(allowance)
	}
}
