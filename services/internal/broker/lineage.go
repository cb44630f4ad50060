package broker

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Continues reports whether a cursor, an offset in an earlier lineage, is valid in the current
// lineage: all records below the offset are proven to be the same in both.
func (b *Broker) Continues(ctx context.Context, id meta.ShardID, earlier, current meta.Lineage, at meta.Offset) (bool, error) {
	if earlier >= current {
		return earlier == current, nil
	}
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil {
		return false, err
	}
	if row.Lineage != current {
		return false, meta.Errorf(meta.ErrUnavailable, "shard %s is changing its lineage: try again", id)
	}
	cuts, err := b.opts.Catalog.Cuts(ctx, row)
	return slices.ContainsFunc(cuts, func(c catalog.Cut) bool { return c.Lineage == earlier && at <= c.Next }), err
}

// survivor returns the status of the replica that the shard's next lineage could go on from.
// It is the zero Status if this broker has none, or if the bucket's manifest proves that the
// replica's log ends in entries that were never committed.
func (b *Broker) survivor(id meta.ShardID, manifest *tiering.Manifest) replica.Status {
	s := b.shards.find(id)
	if s == nil {
		return replica.Status{}
	}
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

// sharedEnd is the offset below which a lineage that goes on from a replica and a base has
// the same records as the row's lineage.
//
// That is not always the end of the replica's log. If another broker has led a later epoch
// than that of the last entry, readers may have seen other records at the same offsets, and
// only the part that the replica knows to be committed is proven.
func sharedEnd(row catalog.ShardRow, self meta.Member, held replica.Status, base catalog.Base) meta.Offset {
	switch {
	case held.Lineage != row.Lineage || held.Last == 0 || held.Last < base.Through:
		return base.Next // the replica is not kept, or is not of this lineage
	case held.LastEpoch == row.Epoch,
		held.LastEpoch+1 == row.Epoch && row.Leader == self, // granted to this replica, and never opened
		len(row.Members) == 1 && row.Members[0].Broker == self.Broker:
		return held.Next
	}
	return max(held.Committed, base.Next)
}
