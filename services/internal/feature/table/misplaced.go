package table

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// CheckPlacement fails if a shard has a record whose key belongs to another shard. Operations on that key
// would not see the record.
func (s *Service) CheckPlacement(ctx context.Context, c *Config) error {
	l, err := s.lead(ctx, c)
	if err != nil {
		return err
	}
	if err := l.confirm(ctx); err != nil {
		return err
	}
	var next, start meta.Offset
	err = l.inspect(ctx, func() {
		next = l.afterMisplaced
		start = l.start
	})
	if err != nil {
		return err
	}
	if next <= start {
		return nil
	}
	return meta.Invalidf("stream %s is not a table, because the key of the record at offset %d of shard %d belongs to another shard: "+
		"create a table with `varve kv create`, and fill it with a producer that uses the murmur2 partitioner", c.ID.Stream, next-1, c.ID.Shard)
}
