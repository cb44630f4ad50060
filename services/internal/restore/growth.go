package restore

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering/pack"
)

// A restore to a snapshot removes the shards that a stream gained after it. Their objects stay in
// the bucket, and the stream may gain shards with the same numbers again. Those must begin empty.

// shardCounts holds the number of shards of streams, by the id of their shard 0.
type shardCounts map[meta.ShardID]uint32

func (c shardCounts) add(streams []catalog.StreamRow) {
	for _, s := range streams {
		c[s.Shard(0)] = s.Shards
	}
}

// exceeds reports whether a shard belongs to a known stream that does not have it.
func (c shardCounts) exceeds(id meta.ShardID) bool {
	count, known := c[meta.ShardID{Stream: id.Stream, Incarnation: id.Incarnation}]
	return known && id.Shard >= count
}

// cutRemovedShards adds a cut that continues no mark for each shard that the bucket knows and its
// restored stream does not have.
func (p *Plan) cutRemovedShards(restored shardCounts) {
	if p.Archive.Packs == nil {
		return
	}
	removed := slices.DeleteFunc(slices.Clone(p.Archive.Beyond), func(id meta.ShardID) bool { return !restored.exceeds(id) })
	for i := range p.Archive.Packs.Entries {
		if id := p.Archive.Packs.Entries[i].Shard; restored.exceeds(id) {
			removed = append(removed, id)
		}
	}
	slices.SortFunc(removed, meta.ShardID.Compare)
	for _, id := range slices.Compact(removed) {
		p.cuts = append(p.cuts, pack.Cut(id, p.lineage, pack.MarkID{}, 0))
	}
}
