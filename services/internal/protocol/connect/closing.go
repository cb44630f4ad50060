package connect

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// closingService serves ClosingService.
type closingService struct{ *Server }

func (s *closingService) CloseStream(ctx context.Context, r *varvev1.CloseStreamRequest) (*varvev1.CloseStreamResponse, error) {
	st, err := s.api.Records.CloseStream(ctx, callerOf(ctx), recordapi.CloseStreamRequest{Stream: streamRefIn(r, r.Incarnation), FenceToken: r.FenceToken})
	return &varvev1.CloseStreamResponse{Stream: streamOut(st)}, err
}
