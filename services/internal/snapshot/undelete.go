package snapshot

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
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
// producers and group positions that the snapshot has. The copy runs in the background. Repeating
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
	target, err := s.createTarget(ctx, u, source)
	if err != nil {
		return Undeleted{}, err
	}
	out := Undeleted{Incarnation: target.Incarnation}
	shards, err := s.opts.Catalog.Shards(ctx, target)
	if err != nil {
		return out, err
	}
	if out.Done = true; !filling(shards) {
		return out, nil
	}
	job := s.startCopy(target, source)
	select {
	case <-job.done:
		err = job.err
	case <-time.After(undeleteWait):
		out.Done = false
	case <-ctx.Done():
		return out, meta.Errorf(meta.ErrUnavailable, "stream %s is still being copied: repeat the request to see its progress", u.Stream)
	}
	out.Total = job.total.Load()
	out.Copied = min(job.copied.Load(), out.Total) // Segments are larger than the slices that they are made of.
	return out, err
}

// keep takes a snapshot out of the schedule, so that it stays until an operator deletes it.
// The copy may take longer than the schedule would keep the snapshot.
func (s *Service) keep(ctx context.Context, id meta.SnapshotID) error {
	rows, err := s.opts.Catalog.Snapshots(ctx)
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
	return s.opts.Catalog.WriteSnapshot(ctx, rows[i], &next)
}

// filling reports whether an undelete has yet to complete any of the shards.
func filling(shards []catalog.ShardRow) bool {
	return slices.ContainsFunc(shards, func(row catalog.ShardRow) bool { return row.State == catalog.ShardFilling })
}

// createTarget creates the stream to copy into, or finds the one that an earlier call has created.
func (s *Service) createTarget(ctx context.Context, u Undelete, source catalog.StreamShards) (catalog.StreamRow, error) {
	existing, err := s.opts.Catalog.Stream(ctx, u.As)
	if err == nil && existing.Request == u.Request {
		return existing, nil
	}
	if err := s.refusePurged(ctx, source); err != nil {
		return existing, err
	}
	switch {
	case err == nil && !u.Replace:
		return existing, meta.Errorf(meta.ErrExists, "stream %s exists: give the copy another name with --as, or replace the stream with --replace", u.As)
	case err == nil:
		// Do not delete a stream if its replacement cannot be read.
		if _, err := s.loadManifests(ctx, source); err != nil {
			return existing, err
		}
		if err := s.opts.Host.DeleteStream(ctx, u.As, existing.Incarnation); err != nil {
			return existing, err
		}
	case !errors.Is(err, meta.ErrNotFound):
		return existing, err
	}
	config := source.Stream.Config
	if config.Closed { // A shard that the snapshot could not reach may lack its close.
		manifests, err := s.loadManifests(ctx, source)
		if err != nil {
			return existing, err
		}
		config.Closed = !slices.ContainsFunc(manifests, func(m *tiering.Manifest) bool { return m == nil || !s.opts.Host.Closed(m) })
	}
	return s.opts.Host.CreateStream(ctx, catalog.CreateStream{Name: u.As, Shards: source.Stream.Shards, Config: config, Request: u.Request, Filling: true})
}

// startCopy starts copying into a stream, or returns the job that is doing so on this broker.
func (s *Service) startCopy(target catalog.StreamRow, source catalog.StreamShards) *copyJob {
	key := target.Shard(0)
	job, added := s.undeletes.add(key)
	if !added {
		return job
	}
	s.opts.Group.Go("undelete", func(ctx context.Context) error {
		defer close(job.done)
		defer s.undeletes.remove(key)
		if job.err = s.copyStream(ctx, job, target, source); job.err == nil || ctx.Err() != nil {
			return nil
		}
		if err := s.refusePurged(ctx, source); errors.Is(err, errPurged) {
			job.err = errors.Join(err, s.discard(ctx, target))
			s.opts.Logger.Warn("copying a stream out of a snapshot was ended by a purge", "stream", target.Name.String(), "error", job.err)
		} else {
			s.opts.Logger.Warn("copying a stream out of a snapshot failed; repeat the undelete to resume it", "stream", target.Name.String(), "error", job.err)
		}
		if _, err := s.opts.Catalog.Shard(ctx, key); errors.Is(err, meta.ErrNotFound) {
			// The target was deleted, and may have been purged before the last object was copied.
			_ = s.opts.Catalog.PurgeAgain(ctx, []meta.Tombstone{{Stream: target.Name, Through: target.Incarnation}})
			s.opts.Host.CleanSoon()
		}
		return nil
	})
	return job
}

// loadManifests reads the manifest of each shard of a stream in a snapshot. It is nil for a
// shard without one.
func (s *Service) loadManifests(ctx context.Context, source catalog.StreamShards) ([]*tiering.Manifest, error) {
	manifests := make([]*tiering.Manifest, len(source.Shards))
	for i, shard := range source.Shards {
		if shard.Base.IsZero() {
			continue
		}
		m, err := s.opts.Store.LoadManifest(ctx, shard.ID, manifestID(shard.Base))
		if err == nil {
			_, err = s.size(ctx, m)
		}
		if err != nil {
			return nil, err
		}
		manifests[i] = m
	}
	return manifests, nil
}

// size returns the bytes of a manifest's records. It fails if packed records are missing.
func (s *Service) size(ctx context.Context, m *tiering.Manifest) (bytes uint64, _ error) {
	if len(m.Packed) == 0 {
		_, bytes = m.Count()
		return bytes, nil
	}
	for run, err := range s.opts.Store.Runs(ctx, m, m.StartOffset) {
		if err != nil {
			return 0, err
		}
		bytes += uint64(run.Size)
	}
	return bytes, nil
}

// copyStream copies the segments that the target still lacks, and then publishes its shards.
func (s *Service) copyStream(ctx context.Context, job *copyJob, target catalog.StreamRow, source catalog.StreamShards) error {
	if err := s.refusePurged(ctx, source); err != nil {
		return err
	}
	manifests, err := s.loadManifests(ctx, source)
	if err != nil {
		return err
	}
	for _, m := range manifests {
		if m != nil {
			bytes, err := s.size(ctx, m)
			if err != nil {
				return err
			}
			job.total.Add(bytes)
		}
	}
	shards, err := s.opts.Catalog.Shards(ctx, target)
	if err != nil {
		return err
	}
	shards = shards[:min(len(shards), len(manifests))] // Another broker may have finished the copy, and the stream grown since.
	steps := make([]*tiering.Step, len(shards))
	for i, to := range shards {
		if m := manifests[i]; m != nil && to.State == catalog.ShardFilling {
			steps[i], err = s.opts.Store.Transplant(ctx, m, tiering.Transplant{
				To: to.ID, Lineage: max(to.Lineage, m.Lineage), Row: catalog.EncodeStream(target), Copied: func(n int64) { job.copied.Add(uint64(n)) },
				Keep: tiering.Retention{Age: target.Config.RetentionAge, Bytes: uint64(target.Config.RetentionBytes), Records: uint64(target.Config.RetentionRecords)},
			})
			if err != nil {
				return err
			}
		}
	}
	return s.publish(ctx, source, target, shards, steps)
}

// publish writes the manifests of all copied shards, and then points the shards' rows at them.
func (s *Service) publish(ctx context.Context, source catalog.StreamShards, target catalog.StreamRow, shards []catalog.ShardRow, steps []*tiering.Step) error {
	for _, step := range steps {
		if step != nil {
			if err := s.opts.Store.PutManifest(ctx, step); err != nil {
				return err
			}
		}
	}
	// A TTL cannot end while a shard is being filled, so the time of the copy does not count.
	if err := s.opts.Host.RenewTTL(ctx, target); err != nil {
		return err
	}
	if err := s.refusePurged(ctx, source); err != nil { // The purge may have arrived during the copy.
		return err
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
		// A conflict means that another broker got the same request and has finished first.
		if _, err := s.opts.Catalog.Filled(ctx, to, lineage, epoch, base); err != nil && !errors.Is(err, meta.ErrConflict) {
			return err
		}
	}
	return nil
}

// copyJob is a running undelete.
type copyJob struct {
	copied, total atomic.Uint64
	done          chan struct{} // closed when the job ends
	err           error         // set before done is closed
}

// undeleteTable holds the running undeletes, by the first shard of their target.
type undeleteTable struct {
	mu   sync.Mutex
	jobs map[meta.ShardID]*copyJob
}

// add returns the job for a target, and reports whether it is new.
func (t *undeleteTable) add(key meta.ShardID) (job *copyJob, added bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if job := t.jobs[key]; job != nil {
		return job, false
	}
	if t.jobs == nil {
		t.jobs = map[meta.ShardID]*copyJob{}
	}
	job = &copyJob{done: make(chan struct{})}
	t.jobs[key] = job
	return job, true
}

func (t *undeleteTable) remove(key meta.ShardID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.jobs, key)
}
