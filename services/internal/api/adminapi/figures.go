package adminapi

import (
	"context"

	"github.com/varve-io/varve/services/internal/api"
)

// ShardFigures returns the figures of each shard of some streams. It authorizes nothing.
func (s Service) ShardFigures(ctx context.Context, streams []api.Stream) ([][]ShardStats, error) {
	stats, err := Stats(s).collect(ctx, s.core.BrokerCaller(), streams)
	if err != nil {
		return nil, err
	}
	figures := make([][]ShardStats, len(stats))
	for i, st := range stats {
		figures[i] = st.Shards
	}
	return figures, nil
}
