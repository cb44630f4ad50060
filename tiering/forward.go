package tiering

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Slices is a temporary name of the method of [Store.PackIndex].
func (s *Store) Slices(ctx context.Context, shard meta.ShardID) ([]pack.Entry, error) {
	return s.packs.Slices(ctx, shard)
}

// Claim is a temporary name of [Ownership.Claim].
func (s *Store) Claim(ctx context.Context, o ClaimOptions) (Claimed, error) {
	return s.ownership.Claim(ctx, o)
}

// LoadSnapshot is a temporary name of [Snapshots.Load].
func (s *Store) LoadSnapshot(ctx context.Context, id meta.SnapshotID) (*Snapshot, error) {
	return s.snapshots.Load(ctx, id)
}

// Part is a temporary name of [Snapshots.Part].
func (s *Store) Part(ctx context.Context, snap *Snapshot, i int) ([]byte, error) {
	return s.snapshots.Part(ctx, snap, i)
}
