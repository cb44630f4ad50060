package broker

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/services/internal/storage/upkeep"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// This file adapts the broker and its shards to the interfaces of package archive.

func newArchiver(b *Broker) *archive.Archiver {
	o := &b.opts
	return archive.New(archive.Options{
		Host: archiveHost{b}, Log: archiveLog{b.log, b.upkeep}, Clock: &b.expiryClock, Collector: archiveCollector{b.gc, b},
		Catalog: o.Catalog, Store: o.Store, Group: o.Group, Buffers: &b.buffers, Self: b.self, Boot: b.boot,
		Concurrency: o.UploadConcurrency, Hibernate: o.Hibernate, KeyMemory: o.Memory.Account(memory.Compaction),
		SharedBelow: o.SharedBelow,
		Chunks:      b.cursors.Chunks,
		Purges:      b.purges,
		Recovered:   b.expiryClock.recovered.Load,
		Backlogged:  b.compactor.Backlogged, Uploaded: b.compactor.Uploaded,
		Now: o.Now, Logger: o.Logger, Metrics: b.events.metrics, MergeUnlisted: o.Twins.MergeGone,
	})
}

// Archiver returns the part of the broker that uploads its shards to the bucket.
func (c *components) Archiver() *archive.Archiver { return c.archiver }

// archiveLog implements [archive.Log].
type archiveLog struct {
	*wal.Log
	upkeep *upkeep.Checkpointer
}

func (l archiveLog) Appended() int64                    { return l.upkeep.Logged() }
func (l archiveLog) UnderPressure() bool                { return l.upkeep.UnderPressure() }
func (l archiveLog) Reclaim()                           { l.upkeep.Wake() }
func (l archiveLog) RefreshPressure(st wal.Status) bool { return l.upkeep.RefreshPressure(st) }

// archiveCollector implements [archive.Collector], and tells the journal of each manifest.
type archiveCollector struct {
	*gc.Collector
	b *Broker
}

func (c archiveCollector) ManifestWritten(ctx context.Context, t gc.Term, parent, m *tiering.Manifest) {
	c.b.journal.NoteProgress()
	c.Collector.ManifestWritten(ctx, t, parent, m)
}

// archiveHost implements [archive.Host].
type archiveHost struct{ b *Broker }

func (h archiveHost) Brokers() []catalog.BrokerRow     { return h.b.registry.All() }
func (h archiveHost) FollowersFull() bool              { return h.b.credit.AnyFull() }
func (h archiveHost) PurgeSoon()                       { h.b.purgeSoon() }
func (h archiveHost) Alarm(id meta.ShardID, err error) { h.b.events.alarm(id, err) }

// AwaitMarkRoom leaves half of what clients' commands must leave. If it left as much, those could
// keep out every mark.
func (h archiveHost) AwaitMarkRoom(ctx context.Context, bytes int64) error {
	release, err := h.b.log.ReserveCommand(ctx, min(bytes+entry.HeaderSize+h.b.markRoom()/2, h.b.log.MaxReserve()))
	if err == nil {
		release()
	}
	return err
}

func (h archiveHost) Tracker(id meta.ShardID) *archive.Tracker {
	s := h.b.shards.find(id)
	if s == nil {
		return nil
	}
	return &s.archive
}

func (h archiveHost) Open(ctx context.Context, id meta.ShardID) (archive.Repairable, error) {
	s, err := h.b.shard(ctx, id)
	if err != nil {
		return nil, err
	}
	return archiveShard{s}, nil
}

func (h archiveHost) ReadStream(ctx context.Context, name meta.StreamName) (catalog.StreamRow, catalog.StreamConfig, error) {
	st, err := h.b.streams.Load(ctx, name)
	return st.StreamRow, st.Effective, err
}

// archiveShard implements [archive.Shard] and [archive.Repairable].
type archiveShard struct{ *shard }

func (s archiveShard) ID() meta.ShardID               { return s.id }
func (s archiveShard) Tracker() *archive.Tracker      { return &s.archive }
func (s archiveShard) Lead(ctx context.Context) error { return s.lead(ctx) }

func (s archiveShard) AwaitLogged(ctx context.Context, lsn meta.LSN) error { return s.onDisk(ctx, lsn) }

func (s archiveShard) Release(ctx context.Context, row catalog.ShardRow) {
	s.b.journal.NoteProgress()
	s.part(ctx, row)
}

func (s archiveShard) HasPushJobs() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasPushJobs()
}

func (s archiveShard) Status() archive.Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := archive.Status{
		View: s.durable.View(), Gone: s.gone, Number: s.number, Lineage: s.durable.Lineage(),
		Row: s.row, Visible: s.seen, Readers: int(s.readers), Config: *s.config(),
	}
	st.ConfirmedMark, st.ConfirmedNext = s.durable.ConfirmedManifest()
	return st
}

func (s archiveShard) StreamRow() (catalog.StreamRow, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settings.row(s.id)
}

func (s archiveShard) Replica() archive.Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	core := s.core()
	r := archive.Replica{
		Status: core.Status(), Following: s.following(), Pending: core.Marks(), Vector: s.durable.Vector(),
		Expiry: core.Expiry(), LastMark: s.durable.LastMark(),
	}
	r.WrittenMark, r.WrittenNext = s.durable.WrittenManifest()
	if c := s.corrupt(); c != nil {
		r.Corruption = &archive.Corruption{First: c.First, Next: c.Next, Err: s.corruptionError()}
	}
	return r
}

// following reports whether another broker is known to lead the shard. s.mu is held.
func (s archiveShard) following() bool {
	return s.awake != nil && s.row.Members > 1 && s.awake.Status().Leader.Broker != s.b.self.Broker
}

func (s archiveShard) Seal() (replica.Seal, meta.Vector, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seal, ok := s.core().Seal()
	return seal, s.durable.Vector(), ok
}

func (s archiveShard) Changes() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changes()
}

func (s archiveShard) Propose(ctx context.Context, p *replica.Propose, bytes int64) (replica.Answer, error) {
	a, _, err := s.command(ctx, p, bytes)
	if mayApply(err) {
		a.Applied = replica.AppliedUnknown
	} else if err != nil {
		a.Applied = replica.AppliedNo
	}
	return a, err
}

func (s archiveShard) Resign(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone == nil {
		s.step(replica.Resign{Reason: reason})
	}
}

func (s archiveShard) Idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	used := s.asked
	s.asked = false
	return !used && s.readers == 0 && !s.following()
}

func (s archiveShard) StateAfter(row catalog.ShardRow) *replica.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.durable.Lineage() != row.Lineage || s.durable.Commit() < row.Base.Through {
		return nil
	}
	state, _ := replica.DecodeState(s.durable.EncodeState())
	return state
}

func (s archiveShard) Reclaim(ctx context.Context) (err error) {
	for range 3 { // An attempt that was under way may not have seen a rebuilt manifest.
		if err = s.lead(ctx); err == nil {
			return nil
		}
		if !elsewhere(err) {
			continue
		}
		row, failed := s.b.opts.Catalog.Shard(ctx, s.id)
		if failed != nil || !slices.Contains(row.Members, s.b.self) {
			return err
		}
		_, _ = s.b.opts.Catalog.Shards().Grant(ctx, row, s.b.self, s.b.boot, nil) // The next attempt shows the outcome.
		s.mu.Lock()
		s.company().led = nil
		s.mu.Unlock()
	}
	return err
}
