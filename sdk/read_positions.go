package sdk

import (
	"maps"
	"slices"
)

// FromPositions resumes a read of all shards. Each position is that of the next record to
// read in its shard, as [Record.NextPosition] and [Client.CommittedPositions] return it. If
// several positions name the same shard, the last one counts.
//
// A shard without a position starts at its first record, or where another start option such
// as [FromTail] says. [InShard] restricts the read as usual. The read fails with
// [ErrStreamDeleted] if the positions belong to an earlier stream of the same name.
func FromPositions(positions ...Position) ReadOption {
	positions = slices.Clone(positions)
	return func(r *reading) {
		if r.positions == nil {
			r.positions = make(map[uint32]Position, len(positions))
		}
		for _, at := range positions {
			switch {
			case at.Unknown:
				r.bad = invalidf("read "+r.stream, "the position for shard %d has no known offset", at.Shard)
			case at.Incarnation == 0:
			case r.incarnation != 0 && r.incarnation != at.Incarnation:
				r.bad = invalidf("read "+r.stream, "the positions belong to different streams (incarnations %d and %d)", r.incarnation, at.Incarnation)
			default:
				r.incarnation = at.Incarnation
			}
			r.positions[at.Shard] = at
		}
	}
}

// forShard returns the options for one shard of the read.
func (r *reading) forShard(shard uint32) *reading {
	at, ok := r.positions[shard]
	if !ok {
		return r
	}
	own := *r
	own.start, own.last, own.relative, own.lineage = nil, nil, false, at.Lineage
	FromOffset(at.Offset)(&own)
	return &own
}

// checkShards returns an error if the options name a shard that the stream does not have.
func (r *reading) checkShards(shards uint32) error {
	for _, shard := range slices.AppendSeq(slices.Clone(r.shards), maps.Keys(r.positions)) {
		if shard >= shards {
			return noSuchShard("read "+r.stream, shard, shards)
		}
	}
	return nil
}
