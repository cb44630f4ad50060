package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// The delay after a failed round doubles from minRetryDelay to maxRetryDelay.
const minRetryDelay, maxRetryDelay = 200 * time.Millisecond, 30 * time.Second

func retryDelay(failures int) time.Duration {
	return job.Backoff{First: minRetryDelay, Max: maxRetryDelay}.Delay(failures)
}

// roundState is kept for a shard while a round is booked, or the last one has failed or found
// another leader. The tracker's lock guards it.
type roundState struct {
	task     *uploadTask // nil between rounds
	cancel   func()      // ends the running round; nil if none runs
	oldest   moment      // when the oldest sealed but unarchived record was appended; 0 if none
	failures int         // in a row
	failedAt moment
	retryAt  moment
	err      error // why the shard cannot be archived; nil after a single failure
}

// submitRound hands a round to the upload pool, unless the shard has ended or been paused since
// the scheduler looked at it.
func (t *Tracker) submitRound(r *round, now moment, tail int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.has(flagEnded | flagPaused) {
		return false
	}
	if t.round == nil {
		t.round = &roundState{}
	}
	failures := t.round.failures
	task := r.newTask(laneSmall, r.run)
	task.rank, task.failures = now, failures
	switch {
	case r.shared:
		task.lane = laneSlice
	case failures > 0 && tail >= largeTail:
		task.lane = laneLargeRetry
	case failures > 0:
		task.lane = laneSmallRetry
	case tail >= largeTail:
		task.lane = laneLarge
	}
	if failures > 0 {
		task.rank += moment(retryDelay(failures))
	} else if !r.hurried {
		task.rank += moment(routineDelay)
	}
	t.round.task = task
	t.a.pool.submit(task)
	return true
}

// newTask returns a task whose stalls and end the gate hears of.
func (a *Archiver) newTask(lane laneID, run func(context.Context)) *uploadTask {
	task := &uploadTask{lane: lane, rank: a.clock.now(), run: run, index: -1}
	task.yielded = func() {
		task.yieldedAt.Store(int64(a.clock.now()))
		a.gate.reconsider()
	}
	return task
}

// newTask returns the task for the round, or for its next part.
func (r *round) newTask(lane laneID, run func(context.Context)) *uploadTask {
	task := r.a.newTask(lane, run)
	task.overdue = func(idle time.Duration) {
		r.t.roundOverdue(task, idle)
		r.dismiss()
	}
	r.task = task
	return task
}

// continueIn records the task on which the shard's round now depends.
func (t *Tracker) continueIn(task *uploadTask) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.round.task = task
}

// beginRound registers the function that cancels the round. It returns false if the shard has ended.
func (t *Tracker) beginRound(cancel func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.round.cancel = cancel
	return !t.has(flagEnded)
}

// endRound records the outcome of a round and reports whether the shard has ended. After a
// failure, oldest is when the oldest unarchived record was appended, or 0 if that is not known.
func (t *Tracker) endRound(err error, oldest moment) (ended bool) {
	a, id := t.a, t.shard.ID()
	t.mu.Lock()
	defer t.mu.Unlock()
	r, now := t.round, a.clock.now()
	r.task, r.cancel = nil, nil
	t.markChangedLocked()
	_, inPack := errors.AsType[*packError](err)
	a.packer.release(t, inPack && t.has(flagServing))
	if !t.has(flagEnded) {
		a.rounds.Note(a.opts.Group.Context(), err)
	}
	switch {
	case t.has(flagEnded), err == nil && t.has(flagServing):
		t.round = nil
	case err == nil:
		// Another broker leads. What made the shard due, such as a mark without a manifest,
		// stays until this replica hears from that broker.
		t.round = &roundState{failedAt: now, retryAt: now + moment(scheduleEvery)}
	default:
		r.failures++
		delay := retryDelay(r.failures)
		delay -= rand.N(delay / 4) // Shards that failed together do not retry together.
		r.failedAt, r.retryAt, r.oldest = now, now+moment(delay), cmp.Or(oldest, r.oldest)
		if r.failures > 1 || r.err != nil {
			r.err = err
		}
		if !inPack { // The packer reports that once for all shards.
			a.metrics.failures.Inc()
			level := slog.LevelDebug
			if a.warnings.Allow() {
				level = slog.LevelWarn
			}
			a.opts.Logger.Log(context.Background(), level, "archiving failed; the data stays in the log", "shard", id.String(), "error", err, "again in", delay)
		}
		if delay < scheduleEvery {
			time.AfterFunc(delay, a.Wake)
		}
	}
	return t.has(flagEnded)
}

// unfinishedRounds counts the shards that are in a round, or wait to repeat one that has failed.
func (a *Archiver) unfinishedRounds() int {
	unfinished := map[*Tracker]bool{}
	for _, t := range a.work.all() {
		if s := t.snapshot(); s.busy() || s.round.failures > 0 {
			unfinished[t] = true
		}
	}
	return len(unfinished)
}

// roundOverdue counts a round that hangs as a failure. The round goes on.
func (t *Tracker) roundOverdue(task *uploadTask, idle time.Duration) {
	id := t.shard.ID()
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.round
	if r == nil || r.task != task {
		return
	}
	t.a.rounds.Note(t.a.opts.Group.Context(), fmt.Errorf("shard %s: an upload has made no progress for %v", id, idle.Round(time.Second)))
	if task.lane != lanePack { // The packer reports that once for all shards.
		t.a.metrics.failures.Inc()
		if r.err == nil {
			t.a.opts.Logger.Warn("archiving makes no progress; the data stays in the log", "shard", id.String(), "for", idle.Round(time.Second))
		}
	}
	if r.failures == 0 || r.err == nil {
		r.err = fmt.Errorf("no progress for %v: the object store does not answer, or keeps failing the request", idle.Round(time.Second))
	}
}

// leaveToLeader drops the shard's work because another broker leads it.
func (t *Tracker) leaveToLeader() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dirty = 0
	t.set(flagRetire|flagExpire|flagEarly, false)
}

// sealed records that the running round covers the entries below end. Later entries count as
// appended now. It reports whether a client waited for an upload.
func (t *Tracker) sealed(end meta.LSN) (wanted bool) {
	// An append is either in the status or changes the counter, unless it is reported after
	// this call and marks the tracker dirty itself.
	appends := t.snapshot().appends
	last := t.shard.Status().Last
	t.mu.Lock()
	defer t.mu.Unlock()
	wanted = t.wanted != 0
	t.set(flagEarly, false)
	t.round.oldest = cmp.Or(t.round.oldest, t.dirty)
	if t.wanted < end {
		t.wanted = 0
	}
	if t.dirty = 0; last >= end || t.appends != appends {
		t.markDirtyLocked()
	}
	return wanted
}

// rangeArchived records that a range of the running round is confirmed. The next record is
// about as old as the range's last one, which was appended at last. More says that further
// ranges are sealed, and cut that committed entries followed the range when it was sealed.
func (t *Tracker) rangeArchived(last moment, more, cut bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.round.oldest, t.round.err = 0, nil
	if more {
		t.round.oldest = last
	} else if cut && last != 0 && t.dirty != 0 {
		t.dirty = min(t.dirty, last)
	}
}

// pauseRounds waits for the shard's round to end and books no other until resume is called.
// The manifest then stays the same, and garbage collection deletes nothing that it names.
// It also ends a compaction job, whose plan would not hold for a rebuilt manifest.
func (t *Tracker) pauseRounds(ctx context.Context) (resume func(), err error) {
	t.mu.Lock()
	paused := t.has(flagPaused)
	t.set(flagPaused, true)
	t.stopCompactionLocked()
	t.mu.Unlock()
	if paused {
		return nil, meta.Errorf(meta.ErrConflict, "shard %s is being repaired by another request: try again", t.shard.ID())
	}
	resume = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.set(flagPaused, false)
		t.markChangedLocked()
	}
	for t.Busy() || t.compactionRuns() {
		if job.Sleep(ctx, 10*time.Millisecond); ctx.Err() != nil {
			resume()
			return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: an upload has not ended in time: check the object store and try again", t.shard.ID())
		}
	}
	return resume, nil
}

// repaired forgets the failures of earlier rounds and makes the shard dirty.
func (t *Tracker) repaired() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.busyLocked() {
		t.round = nil
	}
	t.markDirtyLocked()
}
