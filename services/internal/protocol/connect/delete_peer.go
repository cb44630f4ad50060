package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of DeletePeerService.

func (s *catalogService) ApplyDelete(ctx context.Context, r *peerpb.ApplyDeleteRequest) (*peerpb.ApplyDeleteResponse, error) {
	return &peerpb.ApplyDeleteResponse{}, s.api.Streams.ApplyDelete(ctx, callerOf(ctx), r.GetStream())
}

// ApplyDelete implements api.DeleteForwarder.
func (f *forwarder) ApplyDelete(ctx context.Context, n meta.StreamName) error {
	_, err := f.deletePeer.ApplyDelete(via(ctx, f), &peerpb.ApplyDeleteRequest{Stream: n.String()})
	return leaderErrorIn(err)
}
