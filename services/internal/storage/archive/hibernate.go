package archive

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
)

// A shard that no client has used for a while hibernates. It then consists of a row in the
// catalog and objects in the bucket, and no broker holds anything of it:
//
//	idle -> archive everything -> close the epoch to appends -> archive the closing entry
//	     -> the row says "hibernating" -> every broker removes its replica
//
// A small tail skips the second step if a pack has just been uploaded, which saves a slice.
//
// A client that arrives after the close is told to try again, and its retry wakes the shard.
// The next epoch continues from the last manifest, above the last entry of the closed epoch, so
// a replica that missed all this cannot pass for the newest. After a stop at any point, the
// shard is served as before in a new epoch.

// maxClosed is how long a shard refuses appends while it waits for the bucket.
const maxClosed = 30 * time.Second

// ErrHibernating is the answer to requests that reach a shard as it begins to hibernate.
var ErrHibernating = meta.Errorf(meta.ErrUnavailable, "the shard has just begun to hibernate: try again, which wakes it")

// WatchIdle starts the shard's hibernation timer. The broker calls it once, when it begins to
// hold the shard. It does not call the shard.
func (t *Tracker) WatchIdle() {
	if t.a.opts.Hibernate > 0 {
		t.a.timers.addIdle(t, t.a.clock.now())
	}
}

// retireIdle examines the shards whose hibernation timer has run out, and makes those due that
// no client has used since their last examination.
func (a *Archiver) retireIdle() {
	now := a.clock.now()
	due := a.timers.takeIdle(now - moment(a.opts.Hibernate))
	for _, e := range due {
		e.t.idleFired(e.t.shard.Idle(), now)
	}
	if len(due) > 0 {
		a.Wake()
	}
}

func (t *Tracker) idleFired(idle bool, now moment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.has(flagEnded) {
		return
	}
	t.a.timers.addIdle(t, now)
	if idle {
		t.retireLocked()
	}
}

// Retire makes the shard due for hibernation now. It reports false if it is due already, or must wait.
func (t *Tracker) Retire() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.has(flagEnded|flagRetire) && t.retireLocked()
}

// Retiring reports whether the shard is due for hibernation.
func (t *Tracker) Retiring() bool {
	s := t.snapshot()
	return s.has(flagRetire) && !s.has(flagEnded)
}

// CancelRetire undoes [Tracker.Retire], unless a round is booked.
func (t *Tracker) CancelRetire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.busyLocked() {
		t.set(flagRetire, false)
	}
}

func (t *Tracker) retireLocked() bool {
	// A merge or a compaction needs a mark, which a hibernating shard cannot append.
	if t.snapshotLocked().merging && t.has(flagServing) {
		return false
	}
	t.set(flagRetire, true)
	t.enlistLocked()
	return true
}

// hibernate hibernates the shard if it is due and still unused. The round has applied the given retention.
func (r *round) hibernate(ctx context.Context, applied catalog.StreamConfig) error {
	if s := r.t.snapshot(); !s.has(flagRetire) || s.merging {
		return nil // A later round does it, after the merge has been marked.
	}
	// The flag keeps merges from starting. Nothing would delete the output of such a merge.
	defer r.t.setFlags(flagRetire, false)
	if r.t.observing() || r.delayed { // Nothing would wake the shard for a retention by size.
		return nil
	}
	if r.closeFirst && RemovesRecords(applied) { // The retention is new, and has not seen the tail.
		return nil
	}
	if r.shard.FinishingFeeds() {
		return nil
	}
	tail, closeFirst := r.shard.Status().Next, r.closeFirst && r.shared && r.a.packer.healthy()
	for left := r.backlog(); left > 0 && !closeFirst; {
		if err := r.archive(ctx); err != nil {
			return err
		}
		before := left
		if left = r.backlog(); left == before {
			return nil // The shard is in use.
		}
	}
	if applied.Table { // This may read many records, which must not happen while appends are refused.
		_, _ = r.shard.NextKeyExpiry(ctx)
	}
	if st := r.shard.Status(); st.Gone != nil || st.Readers > 0 || st.Next != tail {
		return nil
	}
	if _, err := r.shard.Propose(ctx, &replica.Propose{Kind: replica.ProposeClose}, 0); err != nil {
		return err
	}
	if r.shard.HasPushJobs() { // An append or a resume came just before the close.
		r.shard.Resign(ErrHibernating)
		return nil
	}
	row, err := r.hibernateClosed(ctx)
	if err != nil {
		r.shard.Resign(ErrHibernating) // The next epoch accepts appends again.
		return err
	}
	r.a.opts.Logger.Debug("the shard hibernates", "shard", r.id.String())
	r.shard.Release(ctx, row)
	r.recheckRetention(ctx, row, applied)
	return nil
}

// recheckRetention has a shard woken again if its retention changed while it began to hibernate. Whoever
// looked for hibernating shards after that change may have found it still awake.
func (r *round) recheckRetention(ctx context.Context, row catalog.ShardRow, applied catalog.StreamConfig) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settingsTimeout)
	defer cancel()
	defer context.AfterFunc(r.a.opts.Group.Context(), cancel)()
	_, current, err := r.a.readStream(ctx, r.id.Stream)
	if err == nil && RemovesRecords(current) && !current.SameRetention(applied) {
		err = r.a.opts.Catalog.Retentions().ExpireAt(ctx, row, AtOnce)
	}
	if err != nil {
		r.a.opts.Logger.Debug("checking the retention of a hibernating shard failed", "shard", r.id.String(), "error", err)
	}
}

// backlog counts the records and manifests that the bucket lacks.
func (r *round) backlog() int64 {
	st := r.shard.Status()
	return int64(st.Next-min(st.Next, st.Archived)) + int64(st.Marks)
}

// hibernateClosed archives the end of the closed epoch and removes the members from the row.
func (r *round) hibernateClosed(ctx context.Context) (catalog.ShardRow, error) {
	archiving, cancel := context.WithTimeout(ctx, maxClosed)
	defer cancel()
	if err := r.archive(archiving); err != nil {
		return catalog.ShardRow{}, err
	}
	o := &r.a.opts
	row, err := o.Catalog.Shard(ctx, r.id)
	if err != nil {
		return row, err
	}
	st, m := r.shard.Replica(), r.t.cachedManifest()
	if m == nil || unarchived(&st.View) || !st.Serving || st.Epoch != row.Epoch || st.Commit != st.Last {
		return row, meta.Errorf(meta.ErrConflict, "shard %s changed while it was being hibernated", r.id)
	}
	base := catalog.Base{Through: st.Last, Lineage: m.Lineage, Mark: m.Mark, Next: st.Next}
	expiry, err := r.wakeTime(ctx, m, st.StartOffset)
	if err != nil {
		return row, err
	}
	notes, err := r.shard.FeedBacklog(ctx)
	if err != nil {
		return row, err
	}
	if err := o.Collector.Hibernating(ctx, r.id); err != nil {
		return row, err
	}
	next, err := o.Catalog.Shards().Hibernate(ctx, row, o.Self, o.Boot, base, st.Last, expiry, notes...)
	if errors.Is(err, meta.ErrUnknown) {
		var outcome catalog.Outcome
		if outcome, next, err = o.Catalog.Shards().Settle(ctx, row, next); err == nil && outcome != catalog.Landed {
			err = meta.Errorf(meta.ErrConflict, "shard %s: its row changed while it was being hibernated", r.id)
		}
	}
	return next, err
}
