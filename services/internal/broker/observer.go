package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
)

// Observer does the work of tables, queues and transactions that must not wait for a client.
type Observer interface {
	Holders
	// MaintainTable runs in a goroutine of its own when this broker begins to lead a shard of a table.
	MaintainTable(t *Term, st Stream, shard uint32)
	// NextKeyExpiry returns when a shard of a table that is about to hibernate must wake, or 0.
	NextKeyExpiry(ctx context.Context, t *Term, st Stream, shard uint32) (meta.Micros, error)
	// ResumeQueue is [queue.Service.Resume]. It is called under the shard's lock.
	ResumeQueue(q queue.Ref, id meta.ShardID)
	// WatchTransactions runs in a goroutine of its own while [Term.WatchedTransactions] returns a state.
	WatchTransactions(t *Term, id meta.ShardID)
	// CutTransactions is that of [snapshot.Host].
	CutTransactions(context.Context, meta.SnapshotID) (snapshot.Cuts, error)
}

// Observe sets the observer, and tells it of the shards that are led already.
func (b *Broker) Observe(o Observer) {
	b.observer.Store(&o)
	for _, s := range b.shards.led() {
		s.announceLocking()
	}
}

func (s *shard) announceLocking() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.announce()
}

// announce tells the observer of a shard that has begun to serve. s.mu is held.
func (s *shard) announce() {
	s.announcePushes()
	o := s.b.observer.Load()
	if o == nil || s.gone != nil || s.id.Stream.Internal() {
		return
	}
	s.watchTransactions()
	s.resumeQueues()
	s.notifyFeeds(meta.MaxOffset)
	if !s.config().Table {
		return
	}
	if t, err := s.termLocked(); err == nil {
		t.Go(func() {
			st, _ := s.knownStream()
			(*o).MaintainTable(t, st, s.id.Shard)
		})
	}
}

// resumeQueues starts the queues that have work to do after an election or a trim. s.mu is held.
func (s *shard) resumeQueues() {
	o := s.b.observer.Load()
	if o == nil || s.id.Stream.Internal() {
		return
	}
	st := queue.State{Term: queue.Term{Incarnation: s.id.Incarnation, Lineage: s.durable.Lineage()}, Start: s.seen.Start}
	for _, st.Position = range s.durable.Positions("") {
		if queue.NeedsLane(&st) {
			(*o).ResumeQueue(queue.Ref{Stream: s.id.Stream, Incarnation: s.id.Incarnation, Group: st.Position.Group}, s.id)
		}
	}
}

func (s archiveShard) NextKeyExpiry(ctx context.Context) (meta.Micros, error) {
	o := s.b.observer.Load()
	st, _ := s.knownStream()
	if o == nil || !st.Config.Table {
		return 0, nil
	}
	t, err := s.term()
	if err != nil {
		return 0, err
	}
	return (*o).NextKeyExpiry(ctx, t, st, s.id.Shard)
}
