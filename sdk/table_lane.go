package sdk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const (
	maxKeyBatch      = 1000
	maxKeyBatchBytes = 1 << 20
	// writeRetryLimit is how long a write with an unknown outcome is repeated. A shard recognizes
	// it for 10 minutes.
	writeRetryLimit = 8 * time.Minute
)

// keyLane sends the operations of one kind to the leader of one shard. One request is outstanding
// at a time, and carries all the operations that were queued when it began. A lane has a goroutine
// only while it has operations.
type keyLane struct {
	mu      sync.Mutex
	queue   []*keyCall
	running bool
	failure route // Holds the reason why requests have failed since the last success.

	route    *route         // Only the lane's goroutine uses it.
	resuming sync.WaitGroup // Counts the callers that were answered and have not run since.
}

// keyCall is an operation whose caller is waiting, or was. It is guarded by the lane's lock until
// done is closed.
type keyCall struct {
	op     *varvev1.KeyOperation
	done   chan struct{}
	result *varvev1.KeyResult
	err    *Error

	flight    *keyFlight // Nil while the call is queued.
	unknown   time.Time  // When the first attempt with an unknown outcome began; zero if there was none.
	abandoned bool
}

// keyFlight is an outstanding request. It is canceled when all its callers have left.
type keyFlight struct {
	calls   []*keyCall
	waiting int
	began   time.Time
	cancel  context.CancelFunc
}

func writes(op *varvev1.KeyOperation) bool {
	return op.Kind != varvev1.KeyOperationKind_KEY_OPERATION_KIND_GET
}

func (t *Table) describe(op *varvev1.KeyOperation) string {
	return [...]string{"get from ", "put into ", "delete from ", "add to "}[op.Kind-1] + t.name
}

// checkKeyOperation refuses an operation that would make a whole request fail.
func (t *Table) checkKeyOperation(op *varvev1.KeyOperation) error {
	if size := keyOperationSize(op); size > batch.MaxBatch {
		return invalidf(t.describe(op), "the operation has %d bytes: the maximum is %d", size, batch.MaxBatch)
	}
	if !utf8.ValidString(op.GetRequestId()) || !utf8.ValidString(op.GetIfVersion()) {
		return invalidf(t.describe(op), "the request id and the version must be valid UTF-8")
	}
	return nil
}

func keyOperationSize(op *varvev1.KeyOperation) int {
	return len(op.Key) + len(op.Value) + len(op.RequestId) + len(op.GetIfVersion())
}

// do runs an operation, and repeats it while that may help.
func (l *keyLane) do(ctx context.Context, t *Table, incarnation uint64, op *varvev1.KeyOperation) (*varvev1.KeyResult, error) {
	c := &keyCall{op: op}
	for ctx.Err() == nil {
		c.done = make(chan struct{})
		if !l.enqueue(t, incarnation, c) {
			return nil, &Error{Op: t.describe(op), Applied: c.applied(), Err: ErrClosed}
		}
		select {
		case <-c.done:
			l.resuming.Done()
		case <-ctx.Done():
			return nil, l.abandon(ctx, t, c)
		}
		if c.err == nil {
			return c.result, nil
		}
		e := *c.err
		e.Op, e.Applied = t.describe(op), c.applied()
		if !e.Retryable || c.overdue() {
			return nil, &e
		}
		if pause := e.RetryAfter(); pause > 0 {
			t.client.options.Events.retry(&e, pause)
			if err := sleep(ctx, pause); err != nil {
				return nil, (&route{reason: &e}).expired(e.Op, e.Applied, err)
			}
		}
	}
	return nil, &Error{Op: t.describe(op), Applied: c.applied(), Err: context.Cause(ctx)}
}

func (c *keyCall) applied() Applied {
	if writes(c.op) && (c.flight != nil || !c.unknown.IsZero()) {
		return AppliedUnknown
	}
	return AppliedNo
}

func (c *keyCall) overdue() bool {
	return writes(c.op) && !c.unknown.IsZero() && time.Since(c.unknown) > writeRetryLimit
}

// enqueue reports false if the client is closed.
func (l *keyLane) enqueue(t *Table, incarnation uint64, c *keyCall) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.running && !t.client.start(func() { l.run(t, incarnation) }) {
		return false
	}
	l.running, l.queue = true, append(l.queue, c)
	return true
}

// abandon returns the error of a call whose context has ended.
func (l *keyLane) abandon(ctx context.Context, t *Table, c *keyCall) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.abandoned = true
	select {
	case <-c.done:
		l.resuming.Done()
	default:
	}
	l.queue = slices.DeleteFunc(l.queue, func(queued *keyCall) bool { return queued == c })
	if f := c.flight; f != nil {
		if f.waiting--; f.waiting == 0 {
			f.cancel()
		}
	}
	applied := c.applied()
	if c.result != nil && writes(c.op) { // The answer came at the same moment.
		applied = AppliedUnknown
	}
	return l.failure.expired(t.describe(c.op), applied, context.Cause(ctx))
}

func (l *keyLane) run(t *Table, incarnation uint64) {
	if l.route == nil {
		l.route = t.client.newRoute()
	}
	for {
		ctx, cancel := context.WithCancel(t.client.ctx)
		f := l.take(cancel)
		if f == nil {
			cancel()
			return
		}
		l.send(ctx, t, incarnation, f)
		cancel()
		// Busy callers send their next operations at once. Without this wait they would fall into
		// two groups that take turns, and each request would carry half as much.
		l.resuming.Wait()
	}
}

// take returns the next request, or nil if the lane has stopped.
func (l *keyLane) take(cancel context.CancelFunc) *keyFlight {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		l.route.worked() // The next caller starts with a short pause.
		l.running, l.failure.reason = false, nil
		return nil
	}
	f, size := &keyFlight{began: time.Now(), cancel: cancel}, 0
	for _, c := range l.queue {
		if size += keyOperationSize(c.op); f.waiting == maxKeyBatch || f.waiting > 0 && size > maxKeyBatchBytes {
			break
		}
		c.flight = f
		f.waiting++
	}
	f.calls = slices.Clone(l.queue[:f.waiting])
	l.queue = slices.Delete(l.queue, 0, f.waiting)
	return f
}

// send makes one attempt. It answers the calls, or queues them again.
func (l *keyLane) send(ctx context.Context, t *Table, incarnation uint64, f *keyFlight) {
	request := &varvev1.BatchKeysRequest{Table: t.name, Incarnation: &incarnation, Redirect: true, Operations: make([]*varvev1.KeyOperation, len(f.calls))}
	for i, c := range f.calls {
		request.Operations[i] = c.op
	}
	op := t.describe(f.calls[0].op)
	response, e := try(ctx, l.route, op, always, request,
		func(e *endpoint, ctx context.Context, r *varvev1.BatchKeysRequest) (*varvev1.BatchKeysResponse, error) {
			return e.tables.BatchKeys(ctx, r)
		})
	switch {
	case e == nil && len(response.GetResults()) != len(f.calls):
		e = &Error{Op: op, Err: fmt.Errorf("protocol error: the server returned %d results for %d operations", len(response.GetResults()), len(f.calls))}
	case e == nil:
		l.route.worked()
		l.land(f, response.GetResults(), nil)
		return
	case t.client.ctx.Err() != nil:
		e = &Error{Op: op, Applied: e.Applied, Err: ErrClosed}
	}
	l.land(f, nil, e)
	if !e.Retryable || errors.Is(ctx.Err(), context.Canceled) {
		l.route.leave(e)
		return
	}
	_ = l.route.failed(t.client.ctx, e) // The next attempt notices a closed client.
}

// land ends a request, which has either results or an error.
func (l *keyLane) land(f *keyFlight, results []*varvev1.KeyResult, e *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.failure.reason; e == nil || e.Retryable && (old == nil || weight(e) >= weight(old)) {
		l.failure.reason = e
	}
	var again []*keyCall
	for i, c := range f.calls {
		c.flight, c.err = nil, e
		if e != nil && e.Applied != AppliedNo && c.unknown.IsZero() {
			c.unknown = f.began
		}
		switch {
		case c.abandoned:
			continue
		case e != nil && e.Retryable && !c.overdue():
			again = append(again, c)
			continue
		case e != nil:
		case results[i].GetError() != nil:
			c.err = ofDetail("", results[i].GetError(), nil)
		default:
			c.result = results[i]
		}
		l.resuming.Add(1)
		close(c.done)
	}
	l.queue = slices.Insert(l.queue, 0, again...)
}
