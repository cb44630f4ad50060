package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/internal/readscope"
)

// Recent returns a context whose reads may miss what other processes have committed in the last quarter
// of a second. That saves their round trip while the catalog is busy. They still show everything that this
// process has read, written or been told by a watch.
func Recent(ctx context.Context) context.Context { return readscope.AllowRecent(ctx) }

// Recent is [Catalog.Shard], except that it returns a [Recent] row if that is good enough.
func (x Shards) Recent(ctx context.Context, id meta.ShardID, enough func(ShardRow) bool) (ShardRow, error) {
	ctx = readscope.New(ctx)
	row, err := x.c.Shard(Recent(ctx), id)
	if err == nil && enough(row) || !readscope.Of(ctx).Stale() {
		return row, err
	}
	return x.c.Shard(ctx, id)
}
