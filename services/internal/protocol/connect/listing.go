package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/queueapi"
)

// listingService serves ListingService.
type listingService struct{ *Server }

func (s *listingService) ListFolderStats(ctx context.Context, r *varvev1.ListFolderStatsRequest) (*varvev1.ListFolderStatsResponse, error) {
	entries, next, err := s.api.Stats.ListFolder(ctx, callerOf(ctx), api.ListRequest{Prefix: r.GetPrefix(), PageToken: r.GetPageToken(), PageSize: r.GetPageSize()})
	return &varvev1.ListFolderStatsResponse{Entries: each(entries, folderStatsEntryOut), NextPageToken: next}, err
}

func folderStatsEntryOut(entry adminapi.FolderStatsEntry) *varvev1.FolderStatsEntry {
	out := &varvev1.FolderStatsEntry{Name: entry.Name}
	if entry.Stats != nil {
		out.Stats = streamStatsOut(*entry.Stats)
	}
	return out
}

func (s *listingService) ListQueueStreams(ctx context.Context, r *varvev1.ListQueueStreamsRequest) (*varvev1.ListQueueStreamsResponse, error) {
	streams, next, err := s.api.QueueListing.Streams(ctx, callerOf(ctx), queueapi.ListStreamsRequest{
		Namespace: r.GetNamespace(), ListRequest: api.ListRequest{Prefix: r.GetPrefix(), PageToken: r.GetPageToken(), PageSize: r.GetPageSize()},
	})
	return &varvev1.ListQueueStreamsResponse{Streams: each(streams, meta.StreamName.String), NextPageToken: next}, err
}
