package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// undeleteWait is how long one call waits for the copy to finish.
const undeleteWait = 5 * time.Second

// Undelete is a request to copy a stream out of a snapshot.
type Undelete struct {
	Snapshot meta.SnapshotID
	Stream   meta.StreamName // the stream's name in the snapshot
	As       meta.StreamName // the name of the copy
	Replace  bool            // delete the stream that has that name now
	Request  string          // the same in all calls for one copy
}

// Undeleted is the progress of a copy.
type Undeleted struct {
	Incarnation   meta.Incarnation
	Copied, Total uint64 // bytes of archived records; Copied counts only this broker's work
	Done          bool
}

// Undelete copies a stream out of a snapshot into a new incarnation, with the records, offsets,
// producers, group positions and dead letters that the snapshot has. Its queues are paused, because they may lack
// the newest acknowledgements and cancellations. The copy runs in the background. Repeating
// the call reports its progress, and resumes it if a broker's stop has interrupted it. A purged
// incarnation is refused with [meta.ErrNotFound].
func (s *Service) Undelete(ctx context.Context, u Undelete) (Undeleted, error) {
	if err := s.keep(ctx, u.Snapshot); err != nil {
		return Undeleted{}, err
	}
	source, err := s.findStream(ctx, u.Snapshot, u.Stream)
	if err != nil {
		return Undeleted{}, err
	}
	if source.Stream.Incarnation == 0 {
		return Undeleted{}, meta.Errorf(meta.ErrNotFound, "snapshot %s has no stream %s", u.Snapshot, u.Stream)
	}
	var out Undeleted
	job := s.startCopy(u, source)
	select {
	case <-job.done:
		s.undeletes.remove(u, job)
		out.Done, err = true, job.err
	case <-time.After(undeleteWait):
	case <-ctx.Done():
		return out, meta.Errorf(meta.ErrUnavailable, "stream %s is still being copied: repeat the request to see its progress", u.Stream)
	}
	out.Incarnation, out.Total = meta.Incarnation(job.incarnation.Load()), job.total.Load()
	out.Copied = min(job.copied.Load(), out.Total) // Segments are larger than the slices that they are made of.
	return out, err
}

// keep takes a snapshot out of the schedule, so that it stays until an operator deletes it.
// The copy may take longer than the schedule would keep the snapshot.
func (s *Service) keep(ctx context.Context, id meta.SnapshotID) error {
	rows, err := s.opts.Catalog.Snapshots().List(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(rows, func(r catalog.SnapshotRow) bool { return r.ID == id })
	if i < 0 || rows[i].State != catalog.SnapshotKept {
		return meta.Errorf(meta.ErrNotFound, "snapshot %s is being taken or deleted: `varve snapshot list` shows those that are kept", id)
	}
	if !rows[i].Scheduled {
		return nil
	}
	next := rows[i]
	next.Scheduled = false
	return s.opts.Catalog.Snapshots().Write(ctx, rows[i], &next)
}

// filling reports whether an undelete has yet to complete any of the shards.
func filling(shards []catalog.ShardRow) bool {
	return slices.ContainsFunc(shards, func(row catalog.ShardRow) bool { return row.State == catalog.ShardFilling })
}

// startCopy starts an undelete, or returns the job that is doing it on this broker.
func (s *Service) startCopy(u Undelete, source catalog.StreamShards) *copyJob {
	started, added := s.undeletes.add(u)
	if !added {
		return started
	}
	s.opts.Group.Go("undelete", func(ctx context.Context) error {
		defer s.undeletes.remove(u, started)
		started.err = s.undelete(ctx, started, u, source)
		close(started.done)
		if started.err != nil {
			job.Sleep(ctx, undeleteWait) // The caller may be between two calls.
		}
		return nil
	})
	return started
}

func (s *Service) undelete(ctx context.Context, job *copyJob, u Undelete, source catalog.StreamShards) error {
	load := sync.OnceValues(func() (*original, error) {
		if err := s.refusePurged(ctx, source); err != nil {
			return nil, err
		}
		return s.loadOriginal(ctx, u.Snapshot, source)
	})
	target, err := s.createTarget(ctx, u, load)
	if err != nil {
		return err
	}
	job.incarnation.Store(uint64(target.Incarnation))
	if shards, err := s.opts.Catalog.Shards().Of(ctx, target); err != nil {
		return err
	} else if !filling(shards) {
		return s.opts.Catalog.Journal().AddStream(ctx, target.Name)
	}
	o, err := load()
	if err == nil {
		job.total.Store(o.bytes)
		err = s.copyStream(ctx, job, target, o)
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	if purged := s.refusePurged(ctx, source); errors.Is(purged, errPurged) {
		err = errors.Join(purged, s.discard(ctx, target))
		s.opts.Logger.Warn("copying a stream out of a snapshot was ended by a purge", "stream", target.Name.String(), "error", err)
	} else {
		s.opts.Logger.Warn("copying a stream out of a snapshot failed; repeat the undelete to resume it", "stream", target.Name.String(), "error", err)
	}
	s.purgeIfDeleted(ctx, target)
	return err
}

// purgeIfDeleted is for a copy that may have been deleted and purged before its last object was written.
func (s *Service) purgeIfDeleted(ctx context.Context, target catalog.StreamRow) {
	if _, err := s.opts.Catalog.Shard(ctx, target.Shard(0)); errors.Is(err, meta.ErrNotFound) {
		_ = s.opts.Catalog.Purges().Again(ctx, []meta.Tombstone{{Stream: target.Name, Through: target.Incarnation}})
		s.opts.Host.CleanSoon()
	}
}

// createTarget creates the stream to copy into, or finds the one that an earlier call has created. It
// replaces a stream only after a rehearsal of the whole copy, and in the transaction that creates the new one.
func (s *Service) createTarget(ctx context.Context, u Undelete, load func() (*original, error)) (catalog.StreamRow, error) {
	existing, err := s.opts.Catalog.Stream(ctx, u.As)
	if err == nil && existing.Request == u.Request || err != nil && !errors.Is(err, meta.ErrNotFound) {
		return existing, err
	}
	o, err := load()
	switch {
	case err != nil:
		return existing, err
	case existing.Incarnation != 0 && !u.Replace:
		return existing, meta.Errorf(meta.ErrExists, "stream %s exists: give the copy another name with --as, or replace the stream with --replace", u.As)
	case existing.Incarnation != 0:
		err := s.refuseIncomplete(ctx, u.Snapshot, u.Stream)
		if err == nil {
			err = s.rehearse(ctx, o, u.As)
		}
		if err = cmp.Or(s.refusePurged(ctx, o.StreamShards), err); err != nil {
			return existing, fmt.Errorf("stream %s is unchanged, because its replacement cannot be copied: %w", u.As, err)
		}
	}
	config := o.Stream.Config
	config.Closed = o.closed()
	config.Migration = catalog.MigrationConfig{}
	config.Feed.Origins = o.Stream.OriginsIn(u.As.Namespace)
	if s.opts.Catalog.Enabled(catalog.FeatureSafeDefaults) {
		now := meta.MicrosOf(time.Now())
		config.Ancestors, err = o.ancestors(now)
		if err != nil {
			return existing, err
		}
	}
	if config.Recovered, err = s.recoveredOffsets(ctx, u.As, o); err != nil {
		return existing, err
	}
	return s.opts.Host.CreateStream(ctx, catalog.CreateStream{
		Name: u.As, Shards: o.Stream.Shards, Config: config, Request: u.Request, Filling: true, Replace: existing.Incarnation,
	})
}

// recoveredOffsets returns the ends of an original if a feed may copy its records, whose queues must not run them again.
func (s *Service) recoveredOffsets(ctx context.Context, as meta.StreamName, o *original) (catalog.RecoveredOffsets, error) {
	if o.Stream.Config.IsFeed() {
		return nil, nil
	}
	feeds, err := s.opts.Catalog.Feeds().List(ctx, as.Namespace)
	if len(feeds) == 0 {
		return nil, err
	}
	next := make([]meta.Offset, len(o.manifests))
	for i, m := range o.manifests {
		if m != nil {
			next[i] = m.NextOffset
		}
	}
	return next, nil
}

// copyLetters copies the dead letters of a stream's queues. They must exist before the queues do.
func (s *Service) copyLetters(ctx context.Context, job *copyJob, owner catalog.StreamRow, o *original) error {
	for group, letters := range o.letters {
		target, _, err := s.opts.Catalog.Streams().Create(ctx, catalog.CreateStream{
			Name: meta.DeadLetterStream(owner.Name, owner.Incarnation, group), Shards: letters.Stream.Shards, Request: owner.Request, Filling: true,
			Owner: owner.Name.Namespace, QueueOf: owner.Name,
		})
		if err != nil {
			return err
		}
		if err := s.copyStream(ctx, job, target, letters); err != nil {
			s.purgeIfDeleted(ctx, target)
			return fmt.Errorf("the dead letters of queue %s: %w", group, err)
		}
	}
	return nil
}

// copyStream copies the segments that the target still lacks, and then publishes its shards.
func (s *Service) copyStream(ctx context.Context, job *copyJob, target catalog.StreamRow, o *original) error {
	if err := s.copyLetters(ctx, job, target, o); err != nil {
		return err
	}
	source, manifests := o.StreamShards, o.manifests
	shards, err := s.opts.Catalog.Shards().Of(ctx, target)
	if err != nil {
		return err
	}
	shards = shards[:min(len(shards), len(manifests))] // Another broker may have finished the copy, and the stream grown since.
	steps := make([]*tiering.Step, len(shards))
	if err := s.forShards(ctx, len(shards), o.copyMemory, func(i int) (err error) {
		if m, to := manifests[i], shards[i]; m != nil && to.State == catalog.ShardFilling {
			steps[i], err = s.opts.Store.Transplant(ctx, m, tiering.Transplant{
				To: to.ID, Lineage: max(to.Lineage, m.Lineage), Row: catalog.EncodeStream(target), Copied: func(n int64) { job.copied.Add(uint64(n)) },
				Keep: tiering.Retention{Age: target.Config.RetentionAge, Bytes: uint64(target.Config.RetentionBytes), Records: uint64(target.Config.RetentionRecords)},
			})
		}
		return err
	}); err != nil {
		return err
	}
	return s.publish(ctx, source, target, shards, steps)
}

// publish writes the manifests of all copied shards, and then points the shards' rows at them.
func (s *Service) publish(ctx context.Context, source catalog.StreamShards, target catalog.StreamRow, shards []catalog.ShardRow, steps []*tiering.Step) error {
	if err := s.forShards(ctx, len(steps), nil, func(i int) error {
		if steps[i] == nil {
			return nil
		}
		return s.opts.Store.PutManifest(ctx, steps[i])
	}); err != nil {
		return err
	}
	// A TTL cannot end while a shard is being filled, so the time of the copy does not count.
	if err := s.opts.Host.RenewTTL(ctx, target); err != nil {
		return err
	}
	if err := s.refusePurged(ctx, source); err != nil { // The purge may have arrived during the copy.
		return err
	}
	feeds, err := s.opts.Catalog.Feeds().List(ctx, target.Name.Namespace)
	if err != nil {
		return err
	}
	hasFeed := slices.ContainsFunc(feeds, func(f catalog.StreamRow) bool { return f.Config.Feed.Matches(target.Name.Name) })
	// A shard must wake to copy its records to the feeds, and to plan its compaction.
	wakeAtOnce := hasFeed || target.Config.HasCompactionDeadline()
	holdsDeadLetters := target.Name.Internal()
	if holdsDeadLetters && s.opts.Catalog.Enabled(catalog.FeatureSafeDefaults) {
		if err := s.opts.Catalog.Undeletes().NotePausedQueues(ctx); err != nil {
			return err
		}
	}
	for i, to := range shards {
		if to.State != catalog.ShardFilling {
			continue
		}
		lineage, epoch, base := meta.Lineage(0), meta.Epoch(0), catalog.Base{}
		if step := steps[i]; step != nil {
			lineage, epoch, base = step.Manifest.Lineage, step.Manifest.Epoch, baseOf(step.Manifest)
			// The copy stays in the manifest's lineage, so its own marks must come after that one.
			base.Through = max(base.Through, base.Mark)
		}
		filled, err := s.opts.Catalog.Shards().Filled(ctx, to, lineage, epoch, base)
		if errors.Is(err, meta.ErrConflict) {
			continue // Another broker got the same request and has finished first.
		}
		if err != nil {
			return err
		}
		if !wakeAtOnce {
			continue
		}
		err = s.opts.Catalog.Retentions().ExpireAt(ctx, filled, 1)
		if errors.Is(err, meta.ErrConflict) {
			continue // The shard's row has changed since it was filled.
		}
		if err != nil {
			return err
		}
	}
	return s.opts.Catalog.Journal().AddStream(ctx, target.Name)
}

// copyJob is a running undelete.
type copyJob struct {
	copied, total atomic.Uint64
	incarnation   atomic.Uint64 // of the copy; 0 until that is created
	done          chan struct{} // closed when the job ends
	err           error         // set before done is closed
}

// undeleteTable holds the running undeletes, and for a while the failed ones that no call has seen.
type undeleteTable struct {
	mu   sync.Mutex
	jobs map[Undelete]*copyJob
}

// add returns the job for a request, and reports whether it is new.
func (t *undeleteTable) add(key Undelete) (job *copyJob, added bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if job := t.jobs[key]; job != nil {
		return job, false
	}
	if t.jobs == nil {
		t.jobs = map[Undelete]*copyJob{}
	}
	job = &copyJob{done: make(chan struct{})}
	t.jobs[key] = job
	return job, true
}

func (t *undeleteTable) remove(key Undelete, job *copyJob) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.jobs[key] == job {
		delete(t.jobs, key)
	}
}
