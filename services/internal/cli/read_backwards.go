package cli

import (
	"context"
	"math"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// readBackwards prints one page of --backwards.
func (r *recordReader) readBackwards(ctx context.Context) error {
	before := uint64(math.MaxUint64)
	if r.until != nil && r.until.Kind != unit.AtOffset {
		return usage("with --backwards, --until must be an offset")
	} else if r.until != nil {
		before = r.until.N
	}
	ctx, cancel := r.bounded(ctx)
	defer cancel()
	shard := sdk.Shard{Stream: r.name, Number: uint32(max(r.flags.shard, 0))}
	tail, err := r.client.CheckTail(ctx, shard)
	if err != nil {
		return err
	}
	if tail.Shards > 1 && r.flags.shard < 0 {
		return usage("%s has %d shards, and --backwards reads one shard: choose it with --shard", r.name, tail.Shards)
	}
	page, err := r.client.ReadBackwards(ctx, shard, before, int(min(r.flags.limit, math.MaxInt)))
	for i := 0; i < len(page) && err == nil; i++ {
		err = r.out.print(r.name, "", &page[i])
	}
	return err
}
