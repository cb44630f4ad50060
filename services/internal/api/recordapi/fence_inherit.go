package recordapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
)

// This file gives added shards the fence of shard 0. The transaction that adds them sets
// [catalog.StreamConfig.UnfencedFrom], and no append enters them until that is removed. The broker that adds them
// passes the fence on at once. If it fails, the first append or fence does.

// InheritFence gives the added shards of a stream their fence, and returns the row that records it. It authorizes nothing.
func (s Service) InheritFence(ctx context.Context, row catalog.StreamRow) (catalog.StreamRow, error) {
	for row.Config.UnfencedFrom != 0 { // It repeats only if the stream has grown again.
		if err := Records(s).copyFence(ctx, row); err != nil {
			return row, err
		}
		noted, err := s.catalog.Streams().NoteFenceInherited(ctx, row)
		if err != nil {
			return row, err
		}
		row = noted
	}
	return row, nil
}

func (s Records) copyFence(ctx context.Context, row catalog.StreamRow) error {
	first, err := s.catalog.Shard(ctx, row.Shard(0))
	if err != nil {
		return err
	}
	if first.State == catalog.ShardCreated { // It has never had a leader, so it has no fence.
		return nil
	}
	by, t := s.core.BrokerCaller(), &api.Target{Stream: api.Stream{StreamRow: row}}
	fence, err := s.fenceShard(ctx, by, t, FenceRequest{ShardRef: api.ShardRef{Stream: t.Ref()}, Inspect: true})
	if err != nil {
		return err
	}
	if fence.Token == "" {
		return nil
	}
	added, err := api.InParallel(int(row.Shards-row.Config.UnfencedFrom), func(i int) (meta.ShardID, error) {
		shard := api.ShardRef{Stream: t.Ref(), Shard: row.Config.UnfencedFrom + uint32(i)}
		_, err := s.fenceShard(ctx, by, t, FenceRequest{ShardRef: shard, Token: fence.Token, Strict: fence.Strict, OnlyIfUnfenced: true})
		return row.Shard(shard.Shard), err
	})
	if err != nil {
		return err
	}
	s.core.SaveShards(ctx, added...)
	return nil
}

// passFenceOn is [Service.InheritFence] for a request whose row may be out of date.
func (s Records) passFenceOn(ctx context.Context, st *api.Stream) error {
	if !s.mayLackFence(st) {
		return nil
	}
	row, err := s.catalog.Stream(ctx, st.Name)
	if err == nil && row.Incarnation == st.Incarnation {
		_, err = Service(s).InheritFence(ctx, row)
	}
	if errors.Is(err, meta.ErrNotFound) { // The request itself finds that the stream is deleted.
		return nil
	}
	if err != nil { // The cause is not wrapped, because its leader and its outcome are not those of the request.
		return meta.Errorf(meta.ErrUnavailable, "the added shards of stream %s have yet to get the fence of shard 0: %v; try again", st.Name, err)
	}
	s.inherited.Put(st.Shard(st.Shards-1), struct{}{})
	return nil
}

// mayLackFence reports whether some shards of a row are not known to have inherited their fence.
func (s Records) mayLackFence(st *api.Stream) bool {
	if st.Config.UnfencedFrom == 0 {
		return false
	}
	_, done := s.inherited.Keep(st.Shard(st.Shards - 1)) // A session keeps the row with which it began.
	return !done
}

// awaitFence holds an append to an added shard back until that has inherited its fence.
func (s Records) awaitFence(ctx context.Context, a admission) error {
	if a.shard < a.stream.Config.UnfencedFrom || !s.mayLackFence(a.stream) {
		return nil
	}
	if a.noWait {
		return broker.ErrWouldWait
	}
	return s.passFenceOn(ctx, a.stream)
}
