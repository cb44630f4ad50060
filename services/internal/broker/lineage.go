package broker

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// Continues reports whether a cursor, an offset in an earlier lineage, is valid in the current
// lineage: all records below the offset are proven to be the same in both.
func (b *Broker) Continues(ctx context.Context, id meta.ShardID, earlier, current meta.Lineage, at meta.Offset) (bool, error) {
	if earlier >= current {
		return earlier == current, nil
	}
	timeline, err := b.timeline(ctx, id, current)
	fork, known := timeline.Find(earlier)
	return known && at <= fork.Next, err
}

// timeline returns the history of a shard's current lineage.
func (b *Broker) timeline(ctx context.Context, id meta.ShardID, current meta.Lineage) (meta.Timeline, error) {
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return meta.Timeline{}, err
	}
	if row.Lineage != current {
		return meta.Timeline{}, meta.Errorf(meta.ErrUnavailable, "shard %s is changing its lineage: try again", id)
	}
	return b.opts.Catalog.Timelines().Get(ctx, row)
}

// journalTimeline returns once the journal has the abandon, if any, with which the row's lineage began.
func (b *Broker) journalTimeline(ctx context.Context, row catalog.ShardRow) error {
	pending, err := b.opts.Catalog.Timelines().Pending(ctx, row)
	if pending && !b.journal.Save(ctx) {
		return meta.Errorf(meta.ErrUnavailable, "shard %s: its abandon has not reached the journal in the bucket yet: try again", row.ID)
	}
	return err
}

// loadInherited reads the offset at which the row's lineage began, if this broker is to lead it.
func (s *shard) loadInherited(ctx context.Context, row catalog.ShardRow) error {
	if row.Leader != s.b.self || row.Lineage == meta.NewLineage(1, 0) || row.Epoch == 1 && row.Base.IsZero() {
		return nil
	}
	timeline, err := s.b.opts.Catalog.Timelines().Get(ctx, row)
	if err != nil {
		return err
	}
	parent, _ := timeline.Parent(row.Lineage)
	s.mu.Lock()
	defer s.mu.Unlock()
	if row.Lineage >= s.row.Lineage {
		s.inherited = max(parent.Next, parent.Kept)
	}
	return nil
}

// publishWait is how long a broker waits for the compactor to publish the catalog's root.
const publishWait = 10 * time.Second

// publishedRoot returns the catalog's root of the packs once it is in the bucket. Until then a look
// at the bucket can find a mark whose slice that root has already dropped.
func (b *Broker) publishedRoot(ctx context.Context) (catalog.PackRoot, error) {
	for waited := time.Duration(0); ; waited += time.Second {
		root, err := b.opts.Catalog.Packs().Root(ctx)
		if err != nil || root.IsZero() {
			return root, err
		}
		id := pack.RootID{Generation: root.Generation, Number: root.Number}
		if published, err := b.opts.Store.PackIndex().HasRoot(ctx, id); published || err != nil {
			return root, err
		}
		if waited >= publishWait {
			return root, meta.Errorf(meta.ErrUnavailable, "the compactor has not published root %s: try again, and see `varve cluster status`", id)
		}
		if waited == 0 {
			_ = b.opts.Catalog.Packs().RequestRound(ctx) // A scheduled round publishes it too.
		}
		job.Sleep(ctx, time.Second)
	}
}

// survivor returns the status of the replica that the shard's next lineage could go on from.
// It is the zero Status if the bucket's manifest proves that the
// replica's log ends in entries that were never committed.
func (s *shard) survivor(manifest *tiering.Manifest) replica.Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	if manifest != nil && s.durable.Contradicts(&replica.Base{LSN: manifest.ArchivedEnd - 1, State: manifest.State}) {
		return replica.Status{}
	}
	st := s.core().Status()
	s.describeCorruption(&st)
	return st
}

// contradictingBase returns the row's base if the replica's log contradicts it, and else nil.
func (s *shard) contradictingBase(ctx context.Context, row catalog.ShardRow, st *replica.Status) (*replica.Base, error) {
	if row.Base.IsZero() || st.Lineage >= row.Base.Lineage && st.Commit >= row.Base.Through {
		return nil, nil
	}
	base, err := s.b.archiver.Base(ctx, row)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.durable.Contradicts(base) {
		return nil, nil
	}
	return base, nil
}
