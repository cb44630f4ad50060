package queue

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// This file finds a job in its shard, among the dead letters or among the redriven records.

// MaxCancelled is the most cancelled jobs of a shard that are not due yet. Each takes space in its state.
const MaxCancelled = 50_000

// Job returns the status of the job at an offset of a shard. It first applies the action to the job,
// if its state allows that.
func (s *Service) Job(ctx context.Context, q Ref, action JobAction, shard uint32, offset meta.Offset) (_ JobStatus, err error) {
	request := JobRequest{Action: action, Source: shard, Offset: offset}
	reply, err := Ask(ctx, s.host.Route, q, q.shard(shard), request)
	if reply.Missing { // The shard may be newer than the queue.
		if _, _, err = s.existing(ctx, q); err == nil {
			_, err = s.create(ctx, q)
		}
		if err == nil {
			reply, err = Ask(ctx, s.host.Route, q, q.shard(shard), request)
		}
	}
	// A job is in its next place before it leaves the last, so this order finds one that moves meanwhile.
	job, places := reply.Result, []uint32{lettersShard, redrivenShard, lettersShard}
	defer func() {
		if err != nil && job.State == JobCancelled && action == CancelJob {
			err = meta.Errorf(meta.ErrUnknown, "%s: the job is cancelled, but a redriven copy of it may not be; try again: %v", q, err)
		}
	}()
	switch {
	case err != nil:
		return job, err
	case reply.Missing:
		return job, errReopen
	case job.State == 0:
		return job, meta.Errorf(meta.ErrNotFound, "shard %d of stream %s has no committed record at offset %d: pass the position that the append returned",
			shard, q.Stream, offset)
	case job.State == JobCancelled && action == CancelJob: // After a reset or a restore, it may have a redriven copy too.
		places = []uint32{redrivenShard}
	case job.State != JobDone && job.State != JobRemoved:
		return job, nil
	}
	internal, err := s.host.DeadLetters(ctx, q, false)
	if isGone(err) {
		return job, nil
	} else if err != nil {
		return JobStatus{}, err
	}
	for _, internal.Shard = range places {
		reply, err = Ask(ctx, s.host.Route, q, internal, request)
		if reply.Result.State == JobCancelled { // The copy is trimmed soon, so the source shard must remember this.
			_, err = Ask(ctx, s.host.Route, q, q.shard(shard), NoteCancelledRequest{Offset: offset})
		}
		if err != nil {
			return reply.Result, err
		}
		if state := reply.Result.State; state != 0 && state != JobDone && state != JobRemoved {
			return reply.Result, nil
		}
	}
	return job, nil
}

// serveJob implements [JobRequest]. The state is 0 if the shard does not have the job.
func (l *lane) serveJob(ctx context.Context, r JobRequest) (JobStatus, error) {
	st, err := l.confirm(ctx)
	if err != nil {
		return JobStatus{}, err
	}
	reserved, err := budget.Reserve(ctx, budget.Local, batch.MaxBatch)
	if err != nil {
		return JobStatus{}, err
	}
	defer reserved.Keep(0)
	if l.id.Stream.Internal() {
		return l.serveCopy(ctx, &st, r)
	} else if r.Offset >= st.Tail {
		if st, err = l.service.host.Peek(ctx, l.id, l.queue.Group); err == nil && r.Offset < st.Tail {
			err = meta.Errorf(meta.ErrUnavailable, "%s: offset %d waits for the end of a transaction: try again", l.queue, r.Offset)
		}
		return JobStatus{}, err
	}
	d, exists := entry.Due{Offset: r.Offset}, true
	if r.Offset >= max(st.Start, st.Position.Offset) { // Only the record has its due time.
		found, err := l.service.fetch(ctx, l.queue, l.id, r.Offset)
		if err != nil {
			return JobStatus{}, err
		}
		if exists = found != nil; exists {
			d.Time = found.due()
		}
	}
	action := r.Action
	if !exists {
		action = LookUpJob
	}
	job, err := l.job(ctx, d, action)
	if !exists && (job.State.cancellable() || job.State == JobDone) {
		job = JobStatus{State: JobRemoved}
	}
	return job, err
}

// job describes a record of the lane's shard, after it has tried to apply an action to it.
func (l *lane) job(ctx context.Context, d entry.Due, action JobAction) (job JobStatus, failure error) {
	m := l.machine
	err := l.await(ctx, func() bool {
		st, _, err := l.refresh()
		if err != nil {
			return false
		}
		job = l.describe(&st, d)
		applies := action == CancelJob && job.State.cancellable() || action == RetryJob && m.awaitsRetry(d.Offset, job)
		switch {
		case !applies:
		case m.changing(d):
			return false
		case action == RetryJob:
			m.retryNow(l.now(), d.Offset)
			l.notify()
			job.State, job.Due = JobWaiting, 0
		case m.crowded || d.Time > st.Now && m.cancelledAhead(&st) >= MaxCancelled:
			failure = meta.Errorf(meta.ErrExhausted, "%s: shard %d has no space to record another cancellation before earlier jobs are due and finished: "+
				"let the handler skip this job, or spread the jobs over more shards", l.queue, l.id.Shard)
		default:
			m.cancel(l.now(), d)
			job = JobStatus{State: JobCancelled}
		}
		return true
	})
	if err != nil {
		return job, err
	} else if failure != nil {
		return job, failure
	}
	l.mu.Lock()
	return job, l.unlockAndConfirm(ctx)
}

// noteCancelled implements [NoteCancelledRequest].
func (l *lane) noteCancelled(ctx context.Context, offset meta.Offset) error {
	l.mu.Lock()
	if st, _, err := l.refresh(); err == nil && !l.machine.crowded {
		d := entry.Due{Offset: offset}
		if state := l.machine.describe(l.now(), &st, d).State; state == JobDone || state == JobRemoved {
			l.machine.noteCancelled(d)
		}
	}
	return l.unlockAndConfirm(ctx)
}

// letterPage says that the unfinished letters from the previous page up to an id have their originals between two offsets.
type letterPage struct{ next, lowest, highest meta.Offset }

// serveCopy is serveJob in an internal shard. A fault may have left several copies of a job there.
func (l *lane) serveCopy(ctx context.Context, st *State, r JobRequest) (job JobStatus, _ error) {
	copies, err := l.findCopies(ctx, st, r.Source, r.Offset)
	if isTrimmed(err) {
		return job, meta.Errorf(meta.ErrUnavailable, "%s: its dead letters changed during the search: try again", l.queue)
	}
	for i := 0; i < len(copies) && err == nil && job.State != JobRunning; i++ {
		if letter := &copies[i]; l.id.Shard == lettersShard {
			return JobStatus{State: JobDead, Failures: letter.Attempts, Reason: letter.Reason, Letter: &letter.ID}, nil
		}
		job, err = l.job(ctx, entry.Due{Offset: copies[i].ID}, r.Action)
		job.Redriven = true
	}
	return job, err
}

// findCopies returns the unfinished letters of a record. It reads all letters once, and later only the pages that may match.
func (l *lane) findCopies(ctx context.Context, st *State, shard uint32, offset meta.Offset) (copies []Letter, _ error) {
	l.mu.Lock()
	index := slices.DeleteFunc(slices.Clone(l.index), func(p letterPage) bool { return p.next <= st.Position.Offset })
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.index = index
	}()
	for i, from := 0, st.nextUnfinished(0); from < st.Tail; {
		until := st.Tail
		if i < len(index) {
			if p := index[i]; from >= p.next || offset < p.lowest || offset > p.highest {
				i, from = i+1, max(from, p.next)
				continue
			}
			until = index[i].next
		}
		letters, next, err := l.list(ctx, st, from, until, MaxRecords)
		if err != nil {
			return nil, err
		}
		p := letterPage{next: next, lowest: meta.MaxOffset}
		for _, letter := range letters {
			p.lowest, p.highest = min(p.lowest, meta.Offset(letter.Offset)), max(p.highest, meta.Offset(letter.Offset))
			if letter.Shard == shard && meta.Offset(letter.Offset) == offset {
				copies = append(copies, letter)
			}
		}
		from = next
		if i == len(index) {
			index = append(index, p)
		}
	}
	return copies, nil
}
