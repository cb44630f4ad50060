package reader

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// Locate returns the ranges of segments that hold about maxBytes of a shard's archived records
// from an offset on, for a client that downloads them itself. It returns none if there are no
// such records or they cannot be found now; a [Cursor] then reports the reason. Of the ends, only
// Start and Lineage are reliable.
func (s *Service) Locate(ctx context.Context, id meta.ShardID, from meta.Offset, maxBytes int64) ([]tiering.Located, Ends, error) {
	m, ends, err := s.manifest(ctx, id)
	if err != nil || m == nil || from < max(ends.Start, m.StartOffset) {
		return nil, ends.Ends, err
	}
	var filter purgeFilter
	if err := filter.load(ctx, s, id); err != nil || filter.version() != 0 {
		return nil, ends.Ends, err
	}
	spans, err := s.opts.Store.LocateAll(ctx, m, from, maxBytes)
	if err != nil {
		s.opts.Logger.Debug("locating archived records failed", "shard", id.String(), "offset", from, "error", err)
	}
	if len(spans) > 0 && spans[0].Blocks[0].FirstOffset < ends.Start {
		return nil, ends.Ends, nil // The block also holds trimmed records.
	}
	return cleanSpans(spans, ends.Transactions), ends.Ends, nil
}

// Blocks returns the size of a segment and a range of its bytes, as [tiering.Store.Blocks]
// yields them. The range must consist of whole blocks that hold no trimmed record. Start returns
// the first offset as the leader knows it.
func (s *Service) Blocks(ctx context.Context, key tiering.SegmentKey, at, length int64, start func() meta.Offset) (size int64, blocks iter.Seq2[[]byte, error], err error) {
	m, ends, err := s.manifest(ctx, key.Shard)
	if err != nil {
		return 0, nil, err
	}
	if m == nil {
		return 0, nil, meta.Errorf(meta.ErrNotFound, "this broker serves no segments of shard %s: read the shard in a read session", key.Shard)
	}
	var filter purgeFilter
	if err := filter.load(ctx, s, key.Shard); err != nil {
		return 0, nil, err
	}
	if filter.version() != 0 {
		return 0, nil, errBlocksHidden(key.Shard)
	}
	span, err := s.opts.Store.Stretch(ctx, m, key, at, length)
	if err != nil {
		return 0, nil, err
	}
	if span.Blocks[0].FirstOffset < max(ends.Start, start()) { // The start may have moved since the manifest was written.
		return 0, nil, meta.Errorf(meta.ErrNotFound, "the records at byte %d of %s were trimmed", at, key)
	}
	if !ends.Transactions.Clean(span.Blocks[0].FirstOffset, span.Blocks[len(span.Blocks)-1].NextOffset) {
		return 0, nil, meta.Errorf(meta.ErrNotFound, "the blocks at byte %d of %s hold open or aborted records: use a read session", at, key)
	}
	read := s.bytes.WithLabelValues("bucket")
	return span.Segment.Size, func(yield func([]byte, error) bool) {
		for part, err := range s.opts.Store.Blocks(ctx, span) {
			if filter.version() != 0 || !filter.confirmed() {
				yield(nil, errBlocksHidden(key.Shard))
				return
			}
			read.Add(float64(len(part)))
			if !yield(part, err) {
				return
			}
		}
	}, nil
}

// TrailingGap returns the [tiering.Manifest.TrailingGap] of a shard, without waking it. The range
// is empty if the manifest cannot be read now.
func (s *Service) TrailingGap(ctx context.Context, id meta.ShardID) tiering.OffsetRange {
	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	m, _, err := s.manifest(ctx, id)
	if err != nil {
		s.opts.Logger.Debug("reading a manifest failed", "shard", id.String(), "error", err)
	}
	return m.TrailingGap()
}

// manifest returns the newest manifest of a shard that this broker knows, with the shard's ends and transactions.
// It is nil if there is none, or if the shard is better read from this broker's log.
func (s *Service) manifest(ctx context.Context, id meta.ShardID) (*tiering.Manifest, State, error) {
	if replica := s.opts.Host.Replica(id); replica != nil && replica.Serving() {
		m, err := replica.Manifest(ctx)
		st := replica.State()
		if m != nil && m.NextOffset > st.Tail { // A later leader has written it.
			m = nil
		}
		return m, st, err
	}
	v, err := s.view(ctx, id)
	if err != nil {
		return nil, State{}, err
	}
	st := State{Ends: Ends{Lineage: v.lineage}, Transactions: v.transactions}
	if v.manifest != nil {
		st.Start = v.manifest.StartOffset
	}
	return v.manifest, st, nil
}
