package archive

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Tracker is the archiving state of one shard. It is meant to be a field of the shard, and
// must be set up with [Tracker.Init] and not copied.
//
// The methods in this file, except Init and Flush, neither block nor call the shard. The shard
// calls them under its own lock, so they arrive in the order of the changes that they report.
type Tracker struct {
	a     *Archiver
	shard Shard

	mu sync.Mutex
	trackerState
	round    *roundState       // nil unless a round is booked or the last one did not succeed
	merge    *merge            // nil unless a merge is under way
	compact  *compactState     // nil unless the stream is compacted and the shard has been led here
	cut      *cut              // nil unless a transaction has committed after the cut of a snapshot
	manifest *tiering.Manifest // the newest written manifest, if it is known
	expires  moment            // when retention is due next; 0 means never
	checked  moment            // when the oldest segment was last looked for in the bucket
	read     moment            // when the stream's settings were last read
}

// trackerState is the part of a tracker that scheduling decisions copy.
type trackerState struct {
	dirty   moment   // since when there may be something to archive; 0 if there is nothing
	wanted  meta.LSN // a client waits until this entry is archived; 0 if none does
	appends uint32   // counts the entries that clients have appended; it may wrap
	flags   flags
}

type flags uint16

const (
	flagServing      flags = 1 << iota // the replica leads and answers
	flagEnded                          // the shard has ended
	flagRetains                        // the stream has a retention or is compacted
	flagPaused                         // a repair keeps rounds from starting
	flagRetire                         // the next round should hibernate the shard
	flagExpire                         // the next round should apply retention and plan compaction
	flagEarly                          // the log needs the space of the shard's small tail
	flagOwesSlice                      // the log had no space for the slice that repeats a trim
	flagOwesManifest                   // a repair has rebuilt a manifest, and no later one has been written
	flagStale                          // the tracker is queued to have its stream's settings read
	flagListed                         // the tracker is among the work list's active ones
	flagChanged                        // the tracker is among the work list's changed ones
	flagMergeQueued                    // a merge waits for a slot
)

// has reports whether any of the flags is set.
func (s *trackerState) has(f flags) bool { return s.flags&f != 0 }

func (s *trackerState) set(f flags, on bool) {
	if s.flags &^= f; on {
		s.flags |= f
	}
}

// Init binds the tracker to a shard that no other goroutine uses yet.
func (t *Tracker) Init(a *Archiver, shard Shard) {
	t.a, t.shard = a, shard
	st := shard.Status()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(flagRetains, RemovesRecords(st.Config))
	if st.Commit >= st.ArchivedEnd && st.Commit > 0 || unarchived(&st.View) {
		t.markDirtyLocked()
	}
}

// Stepped reports that the replica's state is changing.
func (t *Tracker) Stepped() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.markChangedLocked()
}

// Proposed reports a client's proposal. Before and last are the ends of the log before and
// after it, and committed is the commit index.
func (t *Tracker) Proposed(p *replica.Propose, before, last, committed meta.LSN) {
	t.mu.Lock()
	defer t.mu.Unlock()
	grew := last > before // A refused or duplicate batch adds nothing to archive.
	if grew {
		t.appends++
		t.markDirtyLocked()
	}
	if p.Level == replica.Archive && t.dirty != 0 || grew && p.Kind == replica.ProposeTrim && !p.Passive {
		if t.wanted = max(t.wanted, last); t.wanted <= committed {
			t.markChangedLocked()
			t.a.Wake()
		}
	}
}

// Committed reports that the commit index has moved.
func (t *Tracker) Committed(from, to meta.LSN) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from < t.wanted && t.wanted <= to {
		t.a.Wake()
	}
}

// RoleChanged reports the replica's new status. A new leader archives what its predecessor left.
func (t *Tracker) RoleChanged(st *replica.Status) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if st.Serving && !t.has(flagServing) && unarchived(&st.View) {
		t.markDirtyLocked()
	}
	if t.set(flagServing, st.Serving && !t.has(flagEnded)); !st.Serving {
		t.stopCompactionLocked()
		t.set(flagEarly, false)
		t.a.noted.Delete(t)
		t.dischargeLocked()
	}
}

// Configured reports that the stream's settings were read.
func (t *Tracker) Configured(before, now catalog.StreamConfig) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.read = t.a.clock.now()
	t.set(flagRetains, RemovesRecords(now))
	if !now.SameRetention(before) && t.has(flagServing) {
		t.a.noted.Delete(t) // Status removes the notes of another retention.
		t.expireLocked()
	}
}

// End reports that the shard has ended. It cancels the shard's uploads and prevents new ones.
func (t *Tracker) End() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(flagEnded, true)
	t.a.timers.ended.Add(1)
	t.set(flagServing, false)
	t.a.future.Delete(t)
	t.a.oldestRuns.Delete(t)
	t.a.noted.Delete(t)
	t.dischargeLocked()
	if t.round != nil && t.round.cancel != nil {
		t.round.cancel()
	}
	if t.merge != nil {
		t.merge.cancel()
	}
	t.stopCompactionLocked()
}

// Busy reports whether a round is queued or running.
func (t *Tracker) Busy() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.busyLocked()
}

// RetryNow reports that the cause of failed rounds is gone, so the next one need not wait.
func (t *Tracker) RetryNow() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.round; r != nil {
		r.err, r.retryAt, r.oldest = nil, 0, 0
	}
}

// Request has the log archived through an LSN as soon as that is committed.
func (t *Tracker) Request(lsn meta.LSN) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.markDirtyLocked()
	t.wantLocked(lsn)
}

// flushPoll is how often [Tracker.Flush] looks for the end of a round.
const flushPoll = 200 * time.Millisecond

// Flush waits until everything that is committed now and needs a manifest is in the bucket.
// It returns the commit index at the time of the call.
func (t *Tracker) Flush(ctx context.Context) (committed meta.LSN, err error) {
	tick := time.NewTicker(flushPoll)
	defer tick.Stop()
	committed = t.shard.Status().Visible.LSN
	for {
		moved, s := t.shard.Changes(), t.snapshot()
		st := t.shard.Status()
		// A replica that has discarded its log has nothing to archive, but that proves nothing about its former entries.
		idle := st.Commit >= committed && s.dirty == 0 && !s.busy() && !unarchived(&st.View)
		if st.Gone != nil || st.Droppable > committed || idle {
			return committed, st.Gone
		}
		t.mu.Lock()
		t.wantLocked(committed)
		t.mu.Unlock()
		select {
		case <-moved:
		case <-tick.C:
		case <-ctx.Done():
			return committed, meta.Errorf(meta.ErrUnavailable, "shard %s: its newest records did not reach the bucket in time", t.shard.ID())
		}
	}
}

func (t *Tracker) busyLocked() bool { return t.round != nil && t.round.task != nil }

// dischargeLocked ends the charge for a mark whose pack has failed, once it is no longer this
// broker's to confirm. A round that is booked does that when it ends.
func (t *Tracker) dischargeLocked() {
	if t.round != nil && t.round.task == nil {
		t.a.packer.release(t, false)
	}
}

func (t *Tracker) wantLocked(lsn meta.LSN) {
	t.wanted = max(t.wanted, lsn)
	t.markChangedLocked()
	t.a.Wake()
}

// markDirtyLocked records that there is something to archive, unless that is known.
func (t *Tracker) markDirtyLocked() {
	if t.dirty == 0 {
		t.dirty = t.a.clock.now()
		t.enlistLocked()
	}
}

// enlistLocked has the scheduler examine the shard until it has no work left.
func (t *Tracker) enlistLocked() {
	if !t.has(flagListed) {
		t.set(flagListed, true)
		t.a.work.addActive(t)
	}
	t.markChangedLocked()
}

// markChangedLocked has the scheduler examine a listed shard in its next pass.
func (t *Tracker) markChangedLocked() {
	if t.has(flagListed) && !t.has(flagChanged) {
		t.set(flagChanged, true)
		t.a.work.addChanged(t)
	}
}

// snapshot is a copy of a tracker's state.
type snapshot struct {
	trackerState
	round      roundState // zero if the tracker has none
	merging    bool       // a merge or a compaction is under way
	mergeReady bool       // it waits for a mark
	compacting bool
}

func (t *Tracker) snapshot() snapshot {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.snapshotLocked()
}

func (t *Tracker) snapshotLocked() snapshot {
	s := snapshot{trackerState: t.trackerState, merging: t.merge != nil, mergeReady: t.merge.ready()}
	if c := t.compact; c != nil && c.active {
		s.compacting, s.merging, s.mergeReady = true, true, s.mergeReady || c.request != nil && t.has(flagServing)
	}
	if t.round != nil {
		s.round = *t.round
	}
	return s
}

func (s *snapshot) busy() bool { return s.round.task != nil }

// failing reports whether the shard has work that its last round failed to do.
func (s *snapshot) failing(v *replica.View) bool {
	return (s.round.failures > 0 || s.round.err != nil) && unarchived(v)
}

// hasWork reports whether the tracker alone gives a reason to stay on the work list.
func (s *snapshot) hasWork() bool {
	return s.busy() || s.dirty != 0 || s.has(flagRetire|flagExpire) || s.mergeReady && s.has(flagServing)
}

// setFlags sets or clears flags.
func (t *Tracker) setFlags(f flags, on bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(f, on)
}
