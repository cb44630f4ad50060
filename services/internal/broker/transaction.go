package broker

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// TakesTransactional reports whether this broker leads a shard, and needs no begin marker for a producer's batch.
func (b *Broker) TakesTransactional(id meta.ShardID, p participant.Producer) bool {
	s := b.serving(id, nil)
	if s == nil {
		return false
	}
	held, lineage := s.transactionsAtEnd()
	return held.Takes(p, lineage)
}

func (s *shard) transactionsAtEnd() (*participant.State, meta.Lineage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.TransactionsAtEnd(), s.durable.Lineage()
}

// EndTransaction stores an end marker. Unless snapshot is zero, that must not hold the commits after a cut.
func (b *Broker) EndTransaction(ctx context.Context, id meta.ShardID, end participant.Marker, snapshot meta.SnapshotID, cut entry.Stamp) error {
	s, err := b.shard(ctx, id)
	if err == nil {
		err = s.lead(ctx)
	}
	if err != nil {
		return err
	}
	held, _ := s.transactionsAtEnd()
	bytes := participant.MarkerSize
	if open := held.Named(end); open != nil {
		for _, p := range open.Positions {
			bytes += entry.HeaderSize + participant.PositionBytes(p)
		}
	} else if held.Changes(end) {
		if err := s.admitMarker(ctx); err != nil {
			return err
		}
	}
	if snapshot != (meta.SnapshotID{}) {
		s.cutBefore(end, snapshot, cut)
	}
	_, _, err = s.command(ctx, &replica.Propose{Kind: replica.ProposeTransaction, Bytes: end.AppendTo(nil)}, int64(bytes))
	return err
}

// admitMarker bounds the end markers without a begin that a full log takes, since clients can cause any number.
func (s *shard) admitMarker(ctx context.Context) error {
	const maxLateMarkers = 256
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	release, err := s.reserve(ctx, replica.ProposePosition, participant.MarkerSize)
	if err == nil {
		release()
		s.b.lateMarkers.Store(0)
	} else if s.b.lateMarkers.Add(1) > maxLateMarkers {
		return err
	}
	return nil
}

// cutBefore fixes the shard's part of a snapshot, unless it is too late for that.
func (s *shard) cutBefore(end participant.Marker, snapshot meta.SnapshotID, cut entry.Stamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.durable.TransactionsAtEnd()
	if _, last := s.archive.CutManifest(); last.Compare(snapshot) >= 0 || held.Named(end) == nil || held.LastCommit().Compare(cut) > 0 {
		return
	}
	if seal, ok := s.core().Seal(); ok && s.serving.Load() {
		s.archive.Cut(snapshot, s.durable.Lineage(), seal)
	}
}

// Producers returns the producers that a shard remembers.
func (b *Broker) Producers(ctx context.Context, id meta.ShardID) ([]replica.Producer, error) {
	s, err := b.shard(ctx, id)
	if err != nil {
		return nil, err
	}
	var all []replica.Producer
	if _, _, err = s.commandAnd(ctx, &replica.Propose{Kind: replica.CheckTail}, 0, func() { all = s.durable.Producers() }); err != nil {
		return nil, err
	}
	return all, nil
}

func needsWatching(t *participant.State) bool { return t != nil && (len(t.Open()) > 0 || t.SpillDue()) }

// watchTransactions starts [Observer.WatchTransactions] if the shard needs it. s.mu is held.
func (s *shard) watchTransactions() {
	o := s.b.observer.Load()
	if o == nil || !s.serving.Load() || !needsWatching(s.durable.Transactions()) {
		return
	}
	t, err := s.termLocked()
	if err != nil || t.watched {
		return
	}
	t.watched = true
	s.readers++ // The shard must not hibernate.
	t.Go(func() {
		defer s.forReader().AddReaders(-1)
		(*o).WatchTransactions(t, s.id)
	})
}

// WatchedTransactions returns the committed state of transactions. If it returns nil, there is nothing to
// watch, and [Observer.WatchTransactions] must return.
func (t *Term) WatchedTransactions() *participant.State { return t.s.watchedTransactions(t) }

func (s *shard) watchedTransactions(t *Term) *participant.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.watched = t.ctx.Err() == nil && needsWatching(s.durable.Transactions())
	if !t.watched {
		return nil
	}
	return s.durable.Transactions()
}

// Spill stores the entry of [participant.State.NextSpill].
func (t *Term) Spill(ctx context.Context, e *participant.Entry) error {
	p := &replica.Propose{Kind: replica.ProposeTransaction, Bytes: e.AppendTo(nil), Lineage: t.lineage}
	_, _, err := t.s.command(ctx, p, int64(len(p.Bytes)))
	return err
}
