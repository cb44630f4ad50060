package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/tiering"
)

func newCollector(b *Broker) *gc.Collector {
	o := &b.opts
	return gc.New(gc.Options{
		Host: gcHost{b}, Catalog: o.Catalog, Store: o.Store, Broker: b.self.Broker, Boot: b.boot,
		Interval: o.Purge, Now: o.Now, Logger: o.Logger, Metrics: o.Metrics, DeleteDependents: b.deleteDeadLetters, PurgePacks: b.compactor.Purge,
		KeepStates: b.shardRestoreWindow,
	})
}

// noteServing records whether the replica serves, and tells the collector of a new epoch. s.mu is held.
func (s *shard) noteServing(st *replica.Status) {
	if !st.Serving {
		s.endTerm()
		s.leaveFeeds()
	}
	if was := s.setServing(st.Serving); was || !st.Serving {
		return
	}
	// An epoch that opens right after the row's base, or at LSN 1, has no predecessor that served.
	first := st.Lineage == s.row.Lineage && s.durable.Vector().EpochAt(s.row.Base.Through+1) == st.Epoch
	s.b.gc.EpochOpened(s.id, gc.Term{Lineage: st.Lineage, Epoch: st.Epoch}, first)
	s.b.journal.NoteProgress()
	s.announce()
}

// gcHost is the broker as the collector sees it.
type gcHost struct{ b *Broker }

// Shard implements [gc.Host].
func (h gcHost) Shard(id meta.ShardID) gc.Shard {
	if s := h.b.shards.find(id); s != nil {
		return gcShard{s}
	}
	return nil
}

// Dormant implements [gc.Host].
func (h gcHost) Dormant() (ids []meta.ShardID) {
	for _, s := range h.b.shards.all() {
		if (gcShard{s}).dormant() {
			ids = append(ids, s.id)
		}
	}
	return ids
}

// Pins implements [gc.Host].
func (h gcHost) Pins(ctx context.Context, snapshots []catalog.SnapshotRow, n meta.StreamName, i meta.Incarnation) ([]tiering.Pin, error) {
	pins, err := h.b.snapshots.Pins(ctx, snapshots, n, i)
	if errors.Is(err, snapshot.ErrDeleting) {
		return nil, gc.ErrWait
	}
	return pins, err
}

// MayUpload implements [gc.Host]. It asks for leadership first: an upload that begins after
// the shard has stopped serving does not reach the bucket.
func (h gcHost) MayUpload(n meta.StreamName, i meta.Incarnation) bool {
	serving := len(h.b.shards.matching(n, func(s *shard) bool { return s.id.Incarnation == i && s.serving.Load() })) > 0
	return serving || h.b.archiver.Uploading(n, i)
}

// Alarm implements [gc.Host].
func (h gcHost) Alarm(id meta.ShardID, err error) {
	h.b.events.alarm(id, err)
	h.b.archiver.Losses().Investigate(id)
}

// gcShard is a replica as the collector sees it.
type gcShard struct{ *shard }

// Serving implements [gc.Shard].
func (s gcShard) Serving() bool { return s.serving.Load() }

// Lead implements [gc.Shard].
func (s gcShard) Lead(ctx context.Context) error { return s.lead(ctx) }

// LastMark implements [gc.Shard].
func (s gcShard) LastMark() meta.LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.LastMark()
}

// Authority implements [gc.Shard].
func (s gcShard) Authority(ctx context.Context, row catalog.ShardRow) (tiering.Authority, error) {
	return s.archive.Authority(ctx, row)
}

// dormant reports whether the shard has archived records and has not been used since the start.
func (s gcShard) dormant() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.LastMark() != 0 && s.awake == nil && s.asleep == nil
}

func (s *shard) setServing(serving bool) (was bool) {
	was = s.serving.Swap(serving)
	if serving && !was {
		s.b.leading.Add(1)
	} else if was && !serving {
		s.b.leading.Add(-1)
	}
	return was
}
