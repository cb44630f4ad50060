package tiering

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Piece is a segment or a slice with records of a shard. Exactly one of the two is set.
type Piece struct {
	Shard   meta.ShardID
	Segment *meta.SegmentRef
	Slice   *pack.Entry
}

// Key returns the key of the object that holds the piece.
func (p Piece) Key() string {
	if p.Slice != nil {
		return p.Slice.Pack.String()
	}
	return p.Segment.Key
}

// First returns the piece's first offset.
func (p Piece) First() meta.Offset {
	if p.Slice != nil {
		return p.Slice.FirstOffset
	}
	return p.Segment.FirstOffset
}

// Size returns how many bytes [Salvager.IsCorrupt] reads.
func (p Piece) Size() int64 {
	if p.Slice != nil {
		return p.Slice.BodyLen()
	}
	return p.Segment.Size
}

// IsCorrupt reads a whole piece and checks it. A missing one is not corrupt, because it may have been replaced.
func (v *Salvager) IsCorrupt(ctx context.Context, p Piece) (bool, error) {
	err := v.verify(ctx, &stretch{segment: p.Segment, slice: p.Slice})
	if missing(err) {
		return false, nil
	}
	if errors.Is(err, meta.ErrCorrupt) {
		return true, nil
	}
	return false, err
}
