package broker

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Held lists the shards that are held of a name, the name's place in the maps included.
func (b *Broker) Held(n meta.StreamName) []meta.ShardID {
	b.shards.mu.RLock()
	defer b.shards.mu.RUnlock()
	h, ok := b.shards.names[n]
	if !ok {
		return nil
	}
	ids := []meta.ShardID{}
	for _, s := range h.shards {
		ids = append(ids, s.id)
	}
	if len(ids) == 0 {
		ids = append(ids, meta.ShardID{Stream: n}) // a place without a shard
	}
	slices.SortFunc(ids, meta.ShardID.Compare)
	return ids
}

// Shards is how many shards are held.
func (b *Broker) Shards() int {
	b.shards.mu.RLock()
	defer b.shards.mu.RUnlock()
	return max(b.shards.count, len(b.shards.names))
}

// Report tells the catalog how far the log is synced, as the upkeep does.
func (b *Broker) Report(ctx context.Context) error { return upkeepHost{b}.ReportSynced(ctx) }

// Follow takes a row that names this broker, whenever it was read.
func (b *Broker) Follow(ctx context.Context, row catalog.ShardRow) error {
	_, err := b.inbox.follow(ctx, row, nil)
	return err
}

// Instance is the number of the copy that is held of a shard.
func (b *Broker) Instance(id meta.ShardID) uint64 {
	s := b.shards.find(id)
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.Instance()
}

// Sweep removes a shard's garbage now.
func (b *Broker) Sweep(ctx context.Context, id meta.ShardID) error {
	s, err := b.shard(ctx, id)
	if err != nil {
		return err
	}
	return b.gc.Collect(ctx, s.id)
}

// Looks is how many shards are to be looked at again: for being unused, and for their retention.
func (b *Broker) Looks() (unused, retained int) {
	return b.archiver.Timers()
}

// Based reports whether the copy here is given its row's base.
func (b *Broker) Based(ctx context.Context, row catalog.ShardRow) (bool, error) {
	s, err := b.shard(ctx, row.ID)
	if err != nil {
		return false, err
	}
	a, err := s.assignment(ctx, row)
	return err == nil && a.Base != nil, err
}
