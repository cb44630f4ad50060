package streamcache

import "github.com/varve-io/varve/meta"

// Shared returns the cache's own copy of a stream, which the caller must not change. The result is nil
// if [Cache.Get] would have to ask the catalog.
func (c *Cache) Shared(name meta.StreamName, incarnation meta.Incarnation) *Stream {
	return c.cached(name, incarnation)
}

// CheckShard validates a shard number and returns the shard's id.
func (s *Stream) CheckShard(n uint32) (meta.ShardID, error) {
	switch {
	case n < s.Shards:
		return s.Shard(n), nil
	case s.Shards == 1:
		return meta.ShardID{}, meta.Invalidf("stream %s has one shard, 0: there is no shard %d", s.Name, n)
	}
	return meta.ShardID{}, meta.Invalidf("stream %s has %d shards, 0 to %d: there is no shard %d", s.Name, s.Shards, s.Shards-1, n)
}
