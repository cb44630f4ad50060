package recordapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/broker"
)

// A session over its rate is slowed by delaying its answers, not its batches. A delayed batch would
// hold memory or the connection's flow-control window, which other namespaces share.

// answerPoll is how often a session with delayed answers checks whether it should end.
const answerPoll = 250 * time.Millisecond

// sessionCall gives a session a call of its own, because the sessions of a link share one request.
// opened is called with the outcome of opening the session, which lasts until ctx ends.
func sessionCall(ctx context.Context, by api.Caller) (_ api.Caller, opened func(error)) {
	if by.Call == nil {
		return by, func(error) {}
	}
	by.Call = &api.Call{Connection: by.Call.Connection}
	return by, func(err error) {
		by.Settle(err)
		if err == nil && by.Call.Connected() {
			context.AfterFunc(ctx, by.Call.End)
		} else {
			by.Call.End()
		}
	}
}

// InFlight returns the number of unanswered batches to announce to the client. It is below
// [MaxInFlight] for a namespace that is over its rate.
func (a *AppendSession) InFlight() uint32 {
	return uint32(a.records.core.Quotas.Tenant(a.id.Stream.Namespace).InFlight(MaxInFlight))
}

// charge charges a batch once. It returns broker.ErrWouldWait if it must wait and may not.
func (a *AppendSession) charge(ctx context.Context, data []byte, sl *slot, wait bool) (err error) {
	t := a.records.core.Quotas.Tenant(a.id.Stream.Namespace)
	if t == nil || sl.tenant != nil {
		return nil
	}
	size := int64(len(data))
	if wait {
		err = t.Store(ctx, size)
	} else if err = t.TryStore(size); errors.Is(err, quota.ErrMeasuring) {
		err = broker.ErrWouldWait
	}
	if err != nil {
		return err
	}
	info, _ := batch.Parse(data)
	delay, err := t.Batch(size, a.patience, info.Producer.Idempotent())
	if err != nil {
		t.Unstore(size)
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	sl.tenant, sl.size, sl.due, a.done = t, size, time.Now().Add(delay), ctx.Done()
	return nil
}

// delayed reports whether the answer in a charged slot must wait, and then arranges for its
// delivery. The caller holds a.mu.
func (a *AppendSession) delayed(sl *slot) bool {
	left := time.Until(sl.due)
	select {
	case <-a.done:
		left = 0
	default:
	}
	if left <= 0 || a.stopReason != nil || a.records.core.Draining.Err() != nil {
		refused := sl.err != nil && !api.IsOutcomeUnknown(sl.err)
		if refused || sl.result.Duplicate {
			sl.tenant.Unstore(sl.size)
		}
		sl.tenant = nil
		return false
	}
	if a.timer == nil {
		a.timer = time.AfterFunc(min(left, answerPoll), a.deliverDelayed)
	} else {
		a.timer.Reset(min(left, answerPoll))
	}
	return true
}

func (a *AppendSession) deliverDelayed() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending > 0 {
		a.deliver()
	}
}
