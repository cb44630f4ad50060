package tiering

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/segment"
)

// segmentSource is consecutive blocks of a segment as a [download.RangeSource].
type segmentSource struct {
	store     *Store
	ref       meta.SegmentRef
	cacheName string
	blocks    []segment.Block
}

func newSegmentSource(s *Store, ref *meta.SegmentRef, blocks []segment.Block) *segmentSource {
	return &segmentSource{store: s, ref: *ref, cacheName: s.cacheKey(ref.Key, 0).Object, blocks: blocks}
}

func (s *segmentSource) Len() int { return len(s.blocks) }

func (s *segmentSource) Block(i int) download.BlockInfo {
	key := download.CacheKey{Object: s.cacheName, At: s.blocks[i].At}
	return download.BlockInfo{Key: key, Len: int64(s.blocks[i].Len)}
}

func (s *segmentSource) Object(int) string { return s.ref.Key }

func (s *segmentSource) Checksum(i int) uint32 { return s.blocks[i].CRC }

func (s *segmentSource) Verify(i int, data []byte) error { return s.blocks[i].Verify(data) }

func (s *segmentSource) Load(ctx context.Context, i int) (download.Piece, error) {
	return s.store.loadBlock(ctx, &s.ref, &s.blocks[i])
}

// sliceSource is blocks of one shard's slices as a [download.BlockSource].
type sliceSource struct {
	store  *Store
	blocks []sliceBlock
	infos  []download.BlockInfo // They are computed once, because a key needs allocations.
}

func newSliceSource(s *Store, blocks []sliceBlock) *sliceSource {
	infos := make([]download.BlockInfo, len(blocks))
	for i, b := range blocks {
		infos[i] = download.BlockInfo{Key: b.key(), Len: int64(b.e.Blocks[b.i].Len)}
	}
	return &sliceSource{store: s, blocks: blocks, infos: infos}
}

func (s *sliceSource) Len() int { return len(s.blocks) }

func (s *sliceSource) Block(i int) download.BlockInfo { return s.infos[i] }

func (s *sliceSource) Object(i int) string { return s.blocks[i].e.Pack.String() }

func (s *sliceSource) Verify(i int, data []byte) error { return s.blocks[i].verify(data) }

func (s *sliceSource) Load(ctx context.Context, i int) (download.Piece, error) {
	return s.store.loadSliceBlock(ctx, s.blocks[i])
}
