package broker

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// Locate says where a shard's archived records lie from an offset on: about most bytes of
// them, for a client that fetches them itself. None where there is nothing, or nothing that
// can be found now: then a [Reader] says why. Only Start and Lineage of the ends are set.
func (b *Broker) Locate(ctx context.Context, id meta.ShardID, from meta.Offset, most int64) ([]tiering.Span, Ends, error) {
	m, ends, err := b.archive(ctx, id)
	if err != nil || m == nil || from < ends.Start {
		return nil, ends, err
	}
	spans, err := b.opts.Store.Locate(ctx, m, from, most)
	if err != nil {
		b.opts.Logger.Debug("archived records were not located", "shard", id.String(), "offset", from, "error", err)
	}
	return spans, ends, nil
}

// Blocks returns a range of a segment's bytes, which must be whole blocks that can be read:
// of the object's size, piece by piece, as [tiering.Store.Blocks] yields them.
func (b *Broker) Blocks(ctx context.Context, key tiering.SegmentKey, at, length int64) (size int64, blocks iter.Seq2[[]byte, error], err error) {
	m, ends, err := b.archive(ctx, key.Shard)
	if err != nil {
		return 0, nil, err
	}
	if m == nil {
		return 0, nil, meta.Errorf(meta.ErrNotFound, "nothing of shard %s is read from the bucket here: read it in a session", key.Shard)
	}
	span, err := b.opts.Store.Stretch(ctx, m, key, at, length)
	if err != nil {
		return 0, nil, err
	}
	if span.Blocks[0].NextOffset <= ends.Start { // which may have moved since the manifest was made
		return 0, nil, meta.Errorf(meta.ErrNotFound, "the records at byte %d of %s were trimmed", at, key)
	}
	return span.Segment.Size, b.opts.Store.Blocks(ctx, span), nil
}

// archive is the newest manifest that is known here of a shard, and where reading starts;
// nil when there is none, or the shard is better read from this broker's log.
func (b *Broker) archive(ctx context.Context, id meta.ShardID) (*tiering.Manifest, Ends, error) {
	b.mu.RLock()
	s := b.find(id)
	b.mu.RUnlock()
	if s != nil && s.serving.Load() {
		s.mu.Lock()
		ends := s.ends()
		s.mu.Unlock()
		m, err := s.archive.Manifest(ctx)
		return m, ends, err
	}
	g, err := b.glance(ctx, id)
	if err != nil {
		return nil, Ends{}, err
	}
	if g.manifest == nil {
		return nil, Ends{Lineage: g.row.Lineage}, nil
	}
	return g.manifest, Ends{Start: g.manifest.StartOffset, Lineage: g.row.Lineage}, nil
}
