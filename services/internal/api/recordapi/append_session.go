package recordapi

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/security/access"
)

// AppendSessionRequest opens an append session. Its settings apply to every batch.
type AppendSessionRequest struct {
	api.ShardRef
	Ack        Ack
	FenceToken *string
	// MaxWait shortens the time that a batch may wait for space in the logs. Zero keeps
	// [api.Options.Throttle].
	MaxWait time.Duration
	// Pool, if set, receives the memory of each batch once the broker no longer needs it.
	Pool *batch.Pool
	// MaxShards, unless 0, refuses a stream with more shards.
	MaxShards uint32
}

// AppendSink receives the answers of a session. Its methods are called one at a time, possibly
// under a shard's lock. They must not block, and must not call the session or the service.
type AppendSink interface {
	// Answer is called once for each accepted batch, in the order of the batches.
	Answer(AppendResult, error)
	// End is called once, after [AppendSession.Stop] and the last answer.
	End(reason error)
}

// Backlog provides the memory and the goroutine for batches that wait in a session. A
// connection shares one among its sessions.
type Backlog interface {
	// Hold waits until the batch fits into the budget for waiting batches, or until ctx ends.
	Hold(ctx context.Context, data []byte) error
	// Release returns what Hold took.
	Release(data []byte)
	// Go runs f in a goroutine that the connection waits for.
	Go(f func())
}

// AppendSession appends batches to one incarnation of one shard. Batches reach the shard in the
// order in which they were accepted, and are answered in that order. At most [MaxInFlight] are
// unanswered. A session allocates nothing for a batch, and has a goroutine only while batches
// wait in its backlog.
//
// One goroutine feeds a session, with either [AppendSession.Submit] or [AppendSession.Enqueue].
// Any goroutine may call [AppendSession.Stop].
type AppendSession struct {
	records  Records
	target   api.Target
	id       meta.ShardID
	lineage  meta.Lineage
	template broker.Append
	via      broker.Shortcut
	sink     AppendSink
	count    shardCount    // Used by whichever goroutine proposes.
	patience time.Duration // The longest delay by a quota before a batch is refused.

	mu             sync.Mutex
	pending        int           // The number of unanswered batches.
	oldest, newest *slot         // The ends of the unanswered batches in a ring of reused slots.
	waiting        []waitingSlot // The backlog. Its goroutine is working on the first entry.
	stopped        bool
	stopReason     error
	timer          *time.Timer     // Delivers the answers that a quota delays; nil before the first.
	done           <-chan struct{} // Ends those delays.
}

// slot holds the outcome of one batch until all earlier batches are answered.
type slot struct {
	fill   func(broker.Result, error) // The broker's callback, allocated once for the slot.
	result broker.Result
	err    error
	filled bool
	next   *slot
	shards uint32 // Of the stream, when the batch was proposed.

	tenant *quota.Tenant // Set if the batch was charged to a quota, with size bytes.
	size   int64
	due    time.Time // When the quota allows the answer.
}

type waitingSlot struct {
	*slot
	data []byte
}

// OpenAppendSession opens a session on a shard that this broker leads.
func (s Records) OpenAppendSession(ctx context.Context, by api.Caller, r AppendSessionRequest, sink AppendSink) (a *AppendSession, err error) {
	defer s.core.Complete(ctx, &err)
	by, opened := sessionCall(ctx, by)
	defer func() { opened(err) }()
	a, err = s.openAppendSession(ctx, by, r, sink)
	if s.core.ForgetDeleted(r.Stream, err) {
		return s.openAppendSession(ctx, by, r, sink)
	}
	return a, err
}

func (s Records) openAppendSession(ctx context.Context, by api.Caller, r AppendSessionRequest, sink AppendSink) (*AppendSession, error) {
	level, err := r.Ack.level()
	if err != nil {
		return nil, err
	}
	t, id, err := s.core.FindShard(ctx, by, access.Append, r.ShardRef)
	if err == nil {
		err = checkClientLimit(&t.Stream, r.MaxShards)
	}
	if err == nil {
		_, err = s.broker.AdmitSession(ctx)
	}
	if err != nil {
		return nil, err
	}
	lineage, err := s.broker.Lead(ctx, id)
	if err != nil {
		return nil, t.Explain(err)
	}
	template := broker.Append{
		Level:      level,
		Admission:  broker.Admission{Admitted: true, Patience: s.throttle},
		Conditions: broker.Conditions{FenceToken: r.FenceToken},
		Memory:     broker.BatchMemory{Pool: r.Pool},
	}
	patience := quota.Patience
	if wait := r.MaxWait; wait > 0 && wait < s.core.Throttle {
		patience = min(patience, wait)
		template.Admission.Patience = func(ctx context.Context) (context.Context, context.CancelFunc) { return context.WithTimeout(ctx, wait) }
	}
	a := &AppendSession{records: s, target: t, id: id, lineage: lineage, template: template, sink: sink, patience: patience}
	a.count = shardCount{state: s.state, stream: &a.target.Stream}
	return a, nil
}

// Binding returns the incarnation and lineage that the session appends to, and the stream's
// number of shards.
func (a *AppendSession) Binding() (meta.Incarnation, meta.Lineage, uint32) {
	return a.id.Incarnation, a.lineage, a.target.Shards
}

// Submit passes a batch to the shard, and waits for leadership and space in the logs if it must.
// The session owns data from then on. A refusal of the batch is an answer to the sink. An error
// means that the batch was not accepted and gets no answer, so the caller must stop the session.
func (a *AppendSession) Submit(ctx context.Context, data []byte, expected *meta.Offset) error {
	sl, _, err := a.accept()
	if err == nil {
		a.propose(ctx, data, expected, sl, true)
	}
	return err
}

// Enqueue is [AppendSession.Submit] for a goroutine that feeds many sessions. It never waits for
// the shard: a batch that would have to wait goes to the backlog, and Enqueue waits only while
// that is full. ctx must last as long as the session.
func (a *AppendSession) Enqueue(ctx context.Context, data []byte, backlog Backlog) error {
	sl, first, err := a.accept()
	if err != nil {
		return err
	}
	// Validating a compressed batch takes long enough to be worth another core.
	if info, _ := batch.Parse(data); first && info.Compression == batch.None && a.propose(ctx, data, nil, sl, false) {
		return nil
	}
	if err := backlog.Hold(ctx, data); err != nil {
		sl.fill(broker.Result{}, err)
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.waiting = append(a.waiting, waitingSlot{sl, data}); len(a.waiting) == 1 {
		backlog.Go(func() { a.proposeWaiting(ctx, backlog) })
	}
	return nil
}

// Stop refuses further batches. The sink's End is called with reason, which may be nil, once the
// accepted batches are answered. Only the first call has an effect.
func (a *AppendSession) Stop(reason error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.stopped {
		a.stopped, a.stopReason = true, reason
		a.deliver()
	}
}

// accept takes the next slot in the order of answers. first reports that the backlog is empty.
func (a *AppendSession) accept() (sl *slot, first bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.stopped:
		return nil, false, meta.Errorf(meta.ErrUnavailable, "the append session has ended: open a new one")
	case a.pending == MaxInFlight:
		return nil, false, meta.Invalidf("more than %d batches are unanswered: wait for an answer before sending another", MaxInFlight)
	case a.newest == nil:
		sl = a.newSlot()
		a.oldest, a.newest, sl.next = sl, sl, sl
	case a.pending > 0 && a.newest.next == a.oldest: // Every slot of the ring is in use.
		sl = a.newSlot()
		a.newest.next, sl.next = sl, a.oldest
	}
	a.newest = a.newest.next
	a.pending++
	return a.newest, len(a.waiting) == 0, nil
}

func (a *AppendSession) newSlot() *slot {
	sl := new(slot)
	sl.fill = func(r broker.Result, err error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		sl.result, sl.err, sl.filled = r, err, true
		a.deliver()
	}
	return sl
}

// deliver passes the answers that are next in order to the sink. The caller holds a.mu.
func (a *AppendSession) deliver() {
	for sl := a.oldest; a.pending > 0 && sl.filled; sl = a.oldest {
		if sl.tenant != nil && a.delayed(sl) {
			return
		}
		if sl.err != nil {
			a.sink.Answer(AppendResult{}, a.target.Explain(sl.err))
		} else {
			result := appendResult(a.id, a.template.Level, sl.result)
			result.Shards = sl.shards
			a.sink.Answer(result, nil)
		}
		sl.filled, a.oldest = false, sl.next
		a.pending--
	}
	if a.stopped && a.pending == 0 {
		a.sink.End(a.stopReason)
	}
}

// propose validates a batch and gives it to the broker, which fills the slot now or later. If the
// batch would have to wait and wait is false, propose does nothing and returns false.
func (a *AppendSession) propose(ctx context.Context, data []byte, expected *meta.Offset, sl *slot, wait bool) bool {
	if a.count.outdated() {
		if !wait {
			return false
		}
		a.count.refresh(ctx)
	}
	sl.shards = a.count.stream.Shards
	next := a.template
	next.Batch = data
	next.Conditions.ExpectedOffset = expected
	next.Admission.NoWait = !wait
	next.Admission.Via = &a.via
	charge := func() error { return a.charge(ctx, data, sl, wait) }
	err := a.records.admitAppend(ctx, admission{stream: a.count.stream, shard: a.id.Shard, batch: data, noWait: !wait}, charge)
	switch {
	case err != nil:
	case next.Level == replica.None:
		var result broker.Result
		if result, err = a.records.appendUnacknowledged(ctx, a.id, next); err == nil {
			sl.fill(result, nil)
		}
	default:
		err = a.records.broker.Append(ctx, a.id, next, sl.fill)
	}
	if errors.Is(err, broker.ErrWouldWait) {
		return false
	}
	if err != nil {
		sl.fill(broker.Result{}, err)
	}
	return true
}

// proposeWaiting empties the backlog. No later batch can overtake it, because an entry is removed
// only after the broker has it.
func (a *AppendSession) proposeWaiting(ctx context.Context, backlog Backlog) {
	a.mu.Lock()
	for len(a.waiting) > 0 {
		next := a.waiting[0]
		a.mu.Unlock()
		if err := ctx.Err(); err != nil {
			next.fill(broker.Result{}, err)
		} else {
			a.propose(ctx, next.data, nil, next.slot, true)
		}
		backlog.Release(next.data)
		a.mu.Lock()
		a.waiting = slices.Delete(a.waiting, 0, 1)
	}
	a.mu.Unlock()
}
