package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/gc"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

func (b *Broker) newCollector() *gc.Collector {
	o := &b.opts
	return gc.New(gc.Options{
		Host: gcHost{b}, Catalog: o.Catalog, Store: o.Store, Broker: b.self.Broker, Boot: b.boot,
		Interval: o.Purge, Now: o.Now, Logger: o.Logger, Metrics: o.Metrics,
	})
}

// noteServing records whether the replica serves, and tells the collector of a new epoch. s.mu is held.
func (s *shard) noteServing(st *replica.Status) {
	if was := s.serving.Swap(st.Serving); was || !st.Serving {
		return
	}
	// An epoch that opens right after the row's base, or at LSN 1, has no predecessor that served.
	first := st.Lineage == s.row.Lineage && s.durable.Vector().EpochAt(s.row.Base.Through+1) == st.Epoch
	s.b.gc.EpochOpened(s.id, gc.Term{Lineage: st.Lineage, Epoch: st.Epoch}, first)
}

// superseded hands the objects that a newly written manifest retires to the collector.
func (s *shard) superseded(ctx context.Context, row placing, parent, next *tiering.Manifest) {
	s.b.gc.ManifestWritten(ctx, gc.Term{Lineage: next.Lineage, Epoch: row.Epoch}, parent, next)
}

// placement returns what the shard knows of its row.
func (s *shard) placement() placing {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.row
}

// confirmedManifest returns the newest manifest that the committed log knows to be in the bucket,
// or a later one that this broker has written; nil if the log knows of none. It never lists: a
// manifest that the bucket lacks is a [bucket.ErrNotExist].
func (s *shard) confirmedManifest(ctx context.Context, row placing) (*tiering.Manifest, error) {
	s.mu.Lock()
	mark, next := s.durable.ConfirmedManifest()
	known := s.tier.manifest
	s.mu.Unlock()
	if known != nil && known.Lineage == row.Lineage && known.Mark >= mark && known.NextOffset >= next {
		return known, nil
	}
	if mark == 0 && next == 0 {
		return nil, nil
	}
	m, err := s.b.opts.Store.LoadManifest(ctx, s.id, tiering.ManifestID{Lineage: row.Lineage, Mark: mark})
	if errors.Is(err, bucket.ErrNotExist) && !row.Base.IsZero() && row.Base.Lineage < row.Lineage {
		// The mark may be of the lineage before. The two can have marks at the same LSN, so the offsets must fit too.
		earlier, failed := s.ancestor(ctx, manifestID(row.Base), mark)
		switch {
		case failed == nil && earlier.NextOffset >= next:
			return earlier, nil
		case failed != nil && !errors.Is(failed, meta.ErrCorrupt):
			err = failed
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the log says that the records below offset %d are archived, but their manifest cannot be read: %w", next, err)
	}
	return m, nil
}

// gcHost is the broker as the collector sees it.
type gcHost struct{ b *Broker }

// Shard implements [gc.Host].
func (h gcHost) Shard(id meta.ShardID) gc.Shard {
	h.b.mu.RLock()
	defer h.b.mu.RUnlock()
	if s := h.b.find(id); s != nil {
		return gcShard{s}
	}
	return nil
}

// Dormant implements [gc.Host].
func (h gcHost) Dormant() (ids []meta.ShardID) {
	for _, s := range h.b.all() {
		s.mu.Lock()
		if s.durable.LastMark() != 0 && s.awake == nil && s.asleep == nil {
			ids = append(ids, s.id)
		}
		s.mu.Unlock()
	}
	return ids
}

// Pins implements [gc.Host].
func (h gcHost) Pins(ctx context.Context, snapshots []catalog.SnapshotRow, n meta.StreamName, i meta.Incarnation) ([]tiering.Pin, error) {
	return h.b.pinned(ctx, snapshots, n, i)
}

// MayUpload implements [gc.Host].
func (h gcHost) MayUpload(n meta.StreamName, i meta.Incarnation) bool {
	h.b.mu.RLock()
	defer h.b.mu.RUnlock()
	for s := range h.b.active {
		if s.id.Stream == n && s.id.Incarnation == i {
			return true
		}
	}
	held := h.b.held[n]
	return held != nil && slices.ContainsFunc(held.shards, func(s *shard) bool { return s.id.Incarnation == i && s.serving.Load() })
}

// Alarm implements [gc.Host].
func (h gcHost) Alarm(id meta.ShardID, err error) {
	h.b.events.alarm(id, err)
	h.b.trackLoss(id)
}

// gcShard is a replica as the collector sees it.
type gcShard struct{ s *shard }

// Serving implements [gc.Shard].
func (g gcShard) Serving() bool { return g.s.serving.Load() }

// Lead implements [gc.Shard].
func (g gcShard) Lead(ctx context.Context) error { return g.s.lead(ctx) }

// LastMark implements [gc.Shard].
func (g gcShard) LastMark() meta.LSN {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	return g.s.durable.LastMark()
}

// Authority implements [gc.Shard]. It reads the marks before the manifest, so a mark that is
// confirmed in between is covered by one of the two.
func (g gcShard) Authority(ctx context.Context, row catalog.ShardRow) (tiering.Authority, error) {
	s := g.s
	s.mu.Lock()
	st, marks, gone := s.core().Status(), s.core().Marks(), s.gone
	s.mu.Unlock()
	if gone != nil || !st.Serving || st.Closed || st.Lineage != row.Lineage || st.Epoch != row.Epoch {
		return tiering.Authority{}, gc.ErrWait
	}
	marked := map[string]bool{}
	for _, ref := range marks {
		_, p, err := s.readMark(ctx, ref.LSN)
		if err != nil {
			return tiering.Authority{}, gc.ErrWait // The log has dropped the mark, or reports its own damage.
		}
		if p.Segment != nil {
			marked[p.Segment.Key] = true
		}
	}
	m, err := s.confirmedManifest(ctx, placed(row))
	return tiering.Authority{Through: st.Epoch - 1, Manifest: m, Marked: func(key string) bool { return marked[key] }}, err
}
