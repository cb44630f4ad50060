package broker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/archive"
	"github.com/varve-io/varve/tiering"
)

// Undelete says what to copy out of a snapshot.
type Undelete struct {
	Snapshot meta.SnapshotID
	Stream   meta.StreamName // as it was called
	As       meta.StreamName // what the copy is called
	Replace  bool            // the stream that has the name now is deleted
	Request  string          // the same for all calls of one copy
}

// Undeleted says how far a copy is.
type Undeleted struct {
	Incarnation   meta.Incarnation
	Copied, Total uint64 // bytes of segments; copied by this broker
	Done          bool
}

// copying is a copy under way.
type copying struct {
	copied, total atomic.Uint64
	done          chan struct{} // closed at its end
	err           error         // why; set before done is closed
}

// undeleteWait is how long a call waits for the end of the copy.
const undeleteWait = 5 * time.Second

// Undelete copies a stream out of a snapshot, under a new incarnation: with its records,
// offsets, producers and group positions as the snapshot has them. The copy goes on by
// itself. The same call again says how far it is, and takes up what a stop interrupted.
func (b *Broker) Undelete(ctx context.Context, u Undelete) (Undeleted, error) {
	if err := b.holdSnapshot(ctx, u.Snapshot); err != nil {
		return Undeleted{}, err
	}
	was, err := b.captured(ctx, u.Snapshot, u.Stream)
	if err != nil {
		return Undeleted{}, err
	}
	if was.Stream.Incarnation == 0 {
		return Undeleted{}, meta.Errorf(meta.ErrNotFound, "snapshot %s has no stream %s", u.Snapshot, u.Stream)
	}
	row, err := b.vacate(ctx, u, was)
	if err != nil {
		return Undeleted{}, err
	}
	out := Undeleted{Incarnation: row.Incarnation}
	shards, err := b.opts.Catalog.Shards(ctx, row)
	if err != nil {
		return out, err
	}
	if out.Done = true; !filling(shards) {
		return out, nil
	}
	c := b.fill(row, was)
	select {
	case <-c.done:
		err = c.err
	case <-time.After(undeleteWait):
		out.Done = false
	case <-ctx.Done():
		return out, meta.Errorf(meta.ErrUnavailable, "the copy of %s goes on: ask again", u.Stream)
	}
	out.Copied, out.Total = c.copied.Load(), c.total.Load()
	return out, err
}

// holdSnapshot makes sure that a snapshot stays until somebody deletes it: a copy out of it
// may take longer than the schedule would keep it.
func (b *Broker) holdSnapshot(ctx context.Context, id meta.SnapshotID) error {
	rows, err := b.opts.Catalog.Snapshots(ctx)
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
	return b.opts.Catalog.WriteSnapshot(ctx, rows[i], &next)
}

func filling(rows []catalog.ShardRow) bool {
	for _, row := range rows {
		if row.State == catalog.ShardFilling {
			return true
		}
	}
	return false
}

// vacate makes the stream that is to be filled, or finds it from an earlier call.
func (b *Broker) vacate(ctx context.Context, u Undelete, was catalog.StreamShards) (catalog.StreamRow, error) {
	now, err := b.opts.Catalog.Stream(ctx, u.As)
	switch {
	case err == nil && now.Request == u.Request:
		return now, nil
	case err == nil && !u.Replace:
		return now, meta.Errorf(meta.ErrExists, "stream %s exists: give the copy another name, or say that it is to be replaced", u.As)
	case err == nil:
		if _, err := b.manifests(ctx, was); err != nil {
			return now, err // there is nothing to put in its place
		}
		if _, _, err := b.Delete(ctx, u.As, now.Incarnation); err != nil {
			return now, err
		}
	case !errors.Is(err, meta.ErrNotFound):
		return now, err
	}
	return b.CreateStream(ctx, catalog.CreateStream{Name: u.As, Shards: was.Stream.Shards, Config: was.Stream.Config, Request: u.Request, Filling: true})
}

// fill copies what is missing, unless that is under way here.
func (b *Broker) fill(row catalog.StreamRow, was catalog.StreamShards) *copying {
	c := &copying{done: make(chan struct{})}
	if running, ok := b.fills.LoadOrStore(row.Shard(0), c); ok {
		return running.(*copying)
	}
	b.opts.Group.Go("undelete", func(ctx context.Context) error {
		defer close(c.done)
		defer b.fills.Delete(row.Shard(0))
		if c.err = b.fillAll(ctx, c, row, was); c.err == nil || ctx.Err() != nil {
			return nil
		}
		b.opts.Logger.Warn("a stream's copy was interrupted", "stream", row.Name.String(), "error", c.err)
		if _, err := b.opts.Catalog.Shard(ctx, row.Shard(0)); errors.Is(err, meta.ErrNotFound) {
			// It was deleted, and perhaps purged before the last of the copy came.
			_ = b.opts.Catalog.PurgeAgain(ctx, []meta.Tombstone{{Stream: row.Name, Through: row.Incarnation}})
			b.purgeSoon()
		}
		return nil
	})
	return c
}

// manifests reads those that a snapshot has of a stream, by shard; nil where it has none.
func (b *Broker) manifests(ctx context.Context, was catalog.StreamShards) ([]*tiering.Manifest, error) {
	list := make([]*tiering.Manifest, len(was.Shards))
	for i, from := range was.Shards {
		if from.Base.IsZero() {
			continue
		}
		m, err := b.opts.Store.LoadManifest(ctx, from.ID, archive.ManifestID(from.Base))
		if err != nil {
			return nil, err
		}
		list[i] = m
	}
	return list, nil
}

func (b *Broker) fillAll(ctx context.Context, c *copying, row catalog.StreamRow, was catalog.StreamShards) error {
	manifests, err := b.manifests(ctx, was)
	if err != nil {
		return err
	}
	for _, m := range manifests {
		if m != nil {
			_, bytes := m.Count()
			c.total.Add(bytes)
		}
	}
	shards, err := b.opts.Catalog.Shards(ctx, row)
	if err != nil {
		return err
	}
	steps, err := b.transplant(ctx, c, row, shards, manifests)
	if err != nil {
		return err
	}
	return b.filled(ctx, shards, steps)
}

// transplant copies what is missing of each shard, but for the manifests.
func (b *Broker) transplant(ctx context.Context, c *copying, row catalog.StreamRow, shards []catalog.ShardRow, manifests []*tiering.Manifest) (steps []*tiering.Step, err error) {
	steps = make([]*tiering.Step, len(shards))
	for i, to := range shards {
		if m := manifests[i]; m != nil && to.State == catalog.ShardFilling {
			steps[i], err = b.opts.Store.Transplant(ctx, m, tiering.Transplant{
				To: to.ID, Lineage: max(to.Lineage, m.Lineage), Row: catalog.EncodeStream(row), Copied: func(n int64) { c.copied.Add(uint64(n)) },
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return steps, nil
}

// filled writes the copies' manifests, and then has their shards go on from there.
func (b *Broker) filled(ctx context.Context, shards []catalog.ShardRow, steps []*tiering.Step) error {
	for _, step := range steps {
		if step != nil {
			if err := b.opts.Store.PutManifest(ctx, step); err != nil {
				return err
			}
		}
	}
	for i, to := range shards {
		if to.State != catalog.ShardFilling {
			continue
		}
		lineage, epoch, base := meta.Lineage(0), meta.Epoch(0), catalog.Base{}
		if step := steps[i]; step != nil {
			lineage, epoch, base = step.Manifest.Lineage, step.Manifest.Epoch, archive.BaseOf(step.Manifest)
		}
		// Another broker that was asked as well may have been first, with the same copy.
		if _, err := b.opts.Catalog.Filled(ctx, to, lineage, epoch, base); err != nil && !errors.Is(err, meta.ErrConflict) {
			return err
		}
	}
	return nil
}
