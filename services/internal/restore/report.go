package restore

import "github.com/varve-io/varve/tiering"

// UserShards returns the archived shards, except those of internal streams.
func (p *Plan) UserShards() (shards []*tiering.PastShard) {
	for i := range p.Archive.Shards {
		if s := &p.Archive.Shards[i]; !s.Shard.Stream.Internal() {
			shards = append(shards, s)
		}
	}
	return shards
}

// DeletedStreams returns the number of deleted names, except those of internal streams.
func (p *Plan) DeletedStreams() (n int) {
	for _, t := range p.Archive.Tombstones {
		if !t.Stream.Internal() {
			n++
		}
	}
	return n
}
