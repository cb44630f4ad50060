package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

const (
	// announceWait is how long shards that were granted together wait for the slowest of them to
	// open, so that OnAssigned is called once for all.
	announceWait = time.Second
	// failurePause is how long a member keeps a shard that it cannot read, before it releases the
	// shard so that the group grants it again.
	failurePause = 5 * time.Second
	// After two checks of the lease within fastRun, the next fastRunRecords records need none.
	fastRun, fastRunRecords = 100 * time.Microsecond, 32
)

// This file has the part of a member that runs in the goroutine that ranges over the records.

// run yields records until the member ends, and then leaves the group. It returns errStop if the
// caller has left the loop, and errExpired if the caller should join again.
func (m *member) run(ctx context.Context, yield func(GroupRecord, error) bool) error {
	generation := m.assignment.GetGeneration()
	m.tasks.Go(func() { m.keepAlive(generation) })
	m.tasks.Go(m.keepReporting)
	m.tasks.Go(m.keepCommitting)
	defer m.close()
	defer context.AfterFunc(ctx, m.notify)()
	m.notify()

	for {
		if err := m.attend(ctx, yield); err != nil {
			return err
		}
		select {
		case b := <-m.batches:
			if err := m.deliver(ctx, b, yield); err != nil {
				return err
			}
		case <-m.wake:
		}
	}
}

// attend acts on what has changed. It returns an error if the member has to end.
func (m *member) attend(ctx context.Context, yield func(GroupRecord, error) bool) error {
	for ctx.Err() == nil {
		if !m.attention.Swap(false) {
			return nil
		}
		if err := m.reconcile(ctx, yield); err != nil {
			return err
		}
	}
	return &Error{Op: m.group.op(), Applied: AppliedNo, Err: context.Cause(ctx)}
}

// awaitLease is attend that also waits while the session may have ended. It reports whether a
// record of the shard may be delivered then.
func (m *member) awaitLease(ctx context.Context, s *ownedShard, yield func(GroupRecord, error) bool) (bool, error) {
	for {
		if err := m.attend(ctx, yield); err != nil || s.state != delivering {
			return false, err
		}
		if m.leased() {
			return true, nil
		}
		<-m.wake
	}
}

// deliver yields the records of a batch for as long as the member owns its shard.
func (m *member) deliver(ctx context.Context, b shardBatch, yield func(GroupRecord, error) bool) (ended error) {
	s, unchecked := b.shard, 0
	var checked time.Duration
	err := b.records(func(r *Record) error {
		if unchecked--; unchecked < 0 || m.attention.Load() || ctx.Err() != nil {
			var owned bool
			if owned, ended = m.awaitLease(ctx, s, yield); !owned {
				return errStop
			}
			s.lineage.Store(b.lineage)
			// Reading the clock costs as much as decoding a small record, so a fast caller skips
			// that for some records. If it slows down meanwhile, a timer ends the lease.
			now := time.Since(m.began)
			if unchecked = 0; checked != 0 && now-checked < fastRun {
				unchecked = fastRunRecords
			}
			checked = now
		}
		if !yield(GroupRecord{*r, s.stream, s}, nil) {
			ended = errStop
			return errStop
		}
		s.processed.Store(r.Offset + 1)
		return nil
	})
	if stopped(err) != nil {
		s.fail(err)
	}
	if err == nil && s.state == delivering {
		s.passGap(b.end, b.lineage)
	}
	return ended
}

// changes is what reconcile has to do, outside the member's lock.
type changes struct {
	assigned, revoked, lost []Shard       // For the hooks.
	release, failed         []*ownedShard // To give back at once, and after a pause.
}

// reconcile starts and stops shards to match the newest assignment, and runs the hooks.
func (m *member) reconcile(ctx context.Context, yield func(GroupRecord, error) bool) error {
	m.mu.Lock()
	assignment, ended := m.assignment, m.ended
	var c changes
	if ended == nil {
		c = m.plan(assignment)
	}
	m.mu.Unlock()
	o := &m.group.options
	if errors.Is(ended, ErrUnknownMember) {
		o.OnError(ended)
		return errExpired
	} else if ended != nil {
		return ended
	}
	runHook(ctx, o.OnLost, c.lost)
	runHook(m.ctx, o.OnRevoked, c.revoked) // Its commit must not fail because the caller stops.
	m.release(c.release, 0)
	m.release(c.failed, failurePause)
	runHook(ctx, o.OnAssigned, c.assigned)

	var report []error
	for _, s := range c.failed {
		if errors.Is(s.failure, ErrStreamDeleted) {
			report = append(report, m.unsubscribe(s.stream)...)
		} else if errors.Is(s.failure, ErrNotAssigned) || errors.Is(s.failure, ErrRewound) {
			o.OnError(s.failure) // The next owner starts at the committed position.
		} else {
			report = append(report, s.failure)
		}
	}
	for _, stream := range slices.Clone(m.subscription.streams) {
		if !slices.Contains(assignment.GetStreams(), stream) {
			report = append(report, m.unsubscribe(stream)...)
		}
	}
	for i, err := range report {
		if len(m.subscription.streams) == 0 && i == len(report)-1 {
			return err
		}
		if !yield(GroupRecord{}, err) {
			return errStop
		}
	}
	return nil
}

// unsubscribe drops a deleted stream. It returns the error to report, unless it did so before.
func (m *member) unsubscribe(stream string) []error {
	if !m.subscription.remove(stream) {
		return nil
	}
	return []error{&Error{Op: m.group.op(), Applied: AppliedNo, Err: ErrStreamDeleted, Detail: &varvev1.ErrorDetail{
		Reason: varvev1.Reason_REASON_STREAM_DELETED, Message: fmt.Sprintf("stream %s was deleted", stream),
		Figures: &varvev1.ErrorDetail_StreamDeleted{StreamDeleted: &varvev1.StreamDeleted{Stream: stream}},
	}}}
}

// plan moves each shard to its next state. The member's lock is held.
func (m *member) plan(a *varvev1.GroupMember) (c changes) {
	revoked := map[grant]bool{} // Has every grant of the assignment.
	for i, g := range slices.Concat(a.GetAssigned(), a.GetRevoked()) {
		id := grantOf(g)
		revoked[id] = i >= len(a.GetAssigned())
		if at := slices.Index(a.GetStreams(), id.stream); m.shards[id] == nil && at >= 0 && at < len(a.GetIncarnations()) {
			m.shards[id] = m.newShard(id, a.GetIncarnations()[at], !revoked[id])
		}
	}
	var open []*ownedShard
	patient := false // A shard that is still opening is worth waiting for.
	for id, s := range m.shards {
		isRevoked, owned := revoked[id]
		switch {
		case !owned:
			c.lost = s.giveUp(c.lost)
			delete(m.shards, id)
		case s.state == givenUp:
		case errors.Is(s.failure, ErrStreamDeleted):
			c.lost, c.failed = s.giveUp(c.lost), append(c.failed, s)
			s.processed.Store(0) // There is nothing to commit to.
			s.gap.Store(nil)
		case s.failure != nil && !errors.Is(s.failure, ErrTransactionAborted):
			c.revoked, c.failed = s.giveUp(c.revoked), append(c.failed, s)
		case isRevoked, s.failure != nil: // The next grant starts at the stored position.
			c.revoked, c.release = s.giveUp(c.revoked), append(c.release, s)
		case s.state == opening && s.open:
			open = append(open, s)
		case s.state == opening:
			patient = patient || time.Since(s.granted) < announceWait
		}
	}
	for _, s := range open {
		// Every heartbeat ends in another call, so the wait has no timer of its own.
		if !patient || time.Since(s.granted) >= announceWait {
			s.state, c.assigned = delivering, append(c.assigned, s.public())
			close(s.announced)
		}
	}
	return c
}

func (m *member) newShard(id grant, incarnation uint64, read bool) *ownedShard {
	s := &ownedShard{grant: id, member: m, incarnation: incarnation, granted: time.Now(), announced: make(chan struct{})}
	if read {
		var ctx context.Context
		ctx, s.cancel = context.WithCancel(m.ctx)
		m.tasks.Go(func() { s.read(ctx) })
	}
	return s
}

func (s *ownedShard) public() Shard {
	return Shard{Stream: s.stream, Number: s.number, Incarnation: s.incarnation}
}

// giveUp stops a shard, and appends it to a hook's list if OnAssigned was called for it.
func (s *ownedShard) giveUp(list []Shard) []Shard {
	if s.cancel != nil {
		s.cancel()
	}
	if s.state == delivering {
		list = append(list, s.public())
	}
	s.state = givenUp
	return list
}

func runHook(ctx context.Context, hook func(context.Context, []Shard), shards []Shard) {
	if hook != nil && len(shards) > 0 {
		slices.SortFunc(shards, func(a, b Shard) int { return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Number, b.Number)) })
		hook(ctx, shards)
	}
}

// close gives up all shards, commits them, and leaves the group.
func (m *member) close() {
	defer func() { // A hook may panic.
		m.stop()
		m.tasks.Wait()
		m.leave(m.ctx, leaveTimeout)
	}()
	m.mu.Lock()
	var active []*ownedShard
	var list []Shard
	for _, s := range m.shards {
		if s.state == delivering {
			active = append(active, s)
		}
		list = s.giveUp(list)
	}
	lost := m.ended != nil
	m.mu.Unlock()
	o := &m.group.options
	// The caller's context may have ended, but the hook must still be able to commit.
	ctx, cancel := context.WithTimeout(m.ctx, leaveTimeout)
	defer cancel()
	if lost {
		runHook(ctx, o.OnLost, list)
		return
	}
	runHook(ctx, o.OnRevoked, list)
	if err := m.commitProcessed(active); err != nil && !errors.Is(err, ErrStreamDeleted) {
		o.OnError(err)
	}
	m.releasing.Wait()
}
