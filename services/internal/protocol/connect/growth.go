package connect

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

// growthService serves GrowthService.
type growthService struct{ *Server }

func (s *growthService) GrowStream(ctx context.Context, r *varvev1.GrowStreamRequest) (*varvev1.GrowStreamResponse, error) {
	st, err := s.api.Streams.Grow(ctx, callerOf(ctx), streamapi.GrowStreamRequest{Stream: streamRefIn(r, r.Incarnation), Shards: r.GetShards()})
	return &varvev1.GrowStreamResponse{Stream: streamOut(st)}, err
}
