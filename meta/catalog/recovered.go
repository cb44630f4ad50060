package catalog

import (
	"context"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
)

// RecoveredOffsets has, for each shard of an undeleted or adopted stream, the offset after the last record that was
// brought back. The numbers are separated by commas, because settings must be comparable.
type RecoveredOffsets string

// JoinRecovered encodes the offsets of all shards.
func JoinRecovered(next []meta.Offset) RecoveredOffsets {
	numbers := make([]string, len(next))
	for i, offset := range next {
		numbers[i] = strconv.FormatUint(uint64(offset), 10)
	}
	return RecoveredOffsets(strings.Join(numbers, ","))
}

// Of returns the offset of a shard, or 0 if none of its records were recovered.
func (r RecoveredOffsets) Of(shard uint32) meta.Offset {
	rest := string(r)
	for range shard {
		_, rest, _ = strings.Cut(rest, ",")
	}
	number, _, _ := strings.Cut(rest, ",")
	offset, _ := strconv.ParseUint(number, 10, 64) // A shard that was added later has none.
	return meta.Offset(offset)
}

// markRecovered sets [StreamConfig.Recovered] of an adopted stream that a feed copies.
func (x Feeds) markRecovered(ctx context.Context, s StreamShards) (StreamShards, error) {
	row := &s.Stream
	if row.Config.IsFeed() {
		return s, nil
	}
	if copied, err := x.anyCopies(ctx, row.Name); !copied {
		return s, err
	}
	next := make([]meta.Offset, row.Shards)
	for _, shard := range s.Shards {
		next[shard.ID.Shard] = shard.Base.Next
	}
	row.Config.Recovered = JoinRecovered(next)
	row.Updated = max(row.Updated+1, meta.MicrosOf(x.c.opt.Now()))
	return s, nil
}
