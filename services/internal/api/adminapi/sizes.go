package adminapi

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
)

// StreamSizes implements [quota.Sizes]. It authorizes nothing.
func (s Service) StreamSizes(ctx context.Context, rows []catalog.StreamRow, adjacent bool) (sizes []quota.StreamSize, _ error) {
	stats := Stats(s)
	read := stats.shardRows
	if adjacent {
		read = stats.adjacentShardRows
	}
	for len(rows) > 0 {
		var streams []api.Stream
		for shards := uint32(0); len(rows) > 0 && shards+rows[0].Shards <= maxStatsShards; rows = rows[1:] {
			streams = append(streams, api.Stream{StreamRow: rows[0]})
			shards += rows[0].Shards
		}
		shards, err := read(ctx, streams)
		if err != nil {
			return nil, err
		}
		for i, st := range stats.figures(ctx, s.core.BrokerCaller(), streams, shards) {
			sizes = append(sizes, sizeOf(st, shards[i]))
		}
	}
	return sizes, nil
}

func sizeOf(st StreamStats, rows []catalog.ShardRow) quota.StreamSize {
	size := quota.StreamSize{Served: slices.ContainsFunc(rows, func(row catalog.ShardRow) bool { return row.State == catalog.ShardServed })}
	for _, shard := range st.Shards {
		if shard.HasBytes {
			size.Shards = append(size.Shards, int64(shard.Bytes))
		} else {
			size.Shards = append(size.Shards, -1)
		}
	}
	return size
}

// adjacentShardRows is [Stats.shardRows] in a few requests, for streams that follow each other in the catalog.
func (s Stats) adjacentShardRows(ctx context.Context, streams []api.Stream) ([][]catalog.ShardRow, error) {
	var ids []meta.ShardID
	index := make(map[meta.StreamName]int, len(streams))
	for i, st := range streams {
		index[st.Name] = i
		for n := range st.Shards {
			ids = append(ids, st.Shard(n))
		}
	}
	found, err := s.catalog.Shards().Find(ctx, ids)
	rows := make([][]catalog.ShardRow, len(streams))
	for _, row := range found {
		i := index[row.ID.Stream]
		rows[i] = append(rows[i], row)
	}
	return rows, err
}
