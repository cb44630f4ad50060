package feed

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// This file tells retention, compaction and expiry which records of a source its feeds still need.

// Learn makes sure that the service knows some feeds, with the patterns that their rows have or with later ones.
func (s *Service) Learn(ctx context.Context, rows []catalog.StreamRow) error {
	for _, row := range rows {
		if f := s.find(row.Shard(0)); f == nil || !f.config.Load().Equal(row.Config.Feed) {
			return s.Refresh(ctx)
		}
	}
	return nil
}

// FirstNeeded returns the lowest offset of a source that a feed may have to read again, and that feed. Only archived
// copies count, because a restore would need the other records. Without a feed, the offset is [meta.MaxOffset].
func (s *Service) FirstNeeded(id meta.ShardID, shard Shard) (first meta.Offset, feed meta.StreamName) {
	first = meta.MaxOffset
	for r := range s.routesOf(id.Stream) {
		st, _ := shard.State(r.position) // The error only says that it does not lead.
		next := st.Tail
		if r.owed(id, &st) {
			p, _ := st.position() // Without one, it is not known yet where the feed begins.
			next = p.Next
		}
		if next < first {
			first = next
			feed = r.row.Name
		}
	}
	return first, feed
}

// Uncopied returns about how many records of a source a feed lacks. The shard may be any of the feed. This broker
// leads the source, unless that hibernates. The function read returns the source's state with one internal position.
func (s *Service) Uncopied(ctx context.Context, feed, source meta.ShardID, read func(position string) (State, error)) (uint64, error) {
	if f := s.find(feed); f == nil || !f.matches(source.Stream) {
		if err := s.Refresh(ctx); err != nil {
			return 0, err
		}
	}
	f := s.find(feed)
	if f == nil || !f.matches(source.Stream) {
		return 0, nil
	}
	st, err := read(f.routeOf(source.Stream).position)
	if err != nil {
		return 0, err
	}
	if !f.owed(source, &st) {
		return 0, nil
	}
	next := f.note(source, &st).Next
	return uint64(st.Tail - min(next, st.Tail)), nil
}
