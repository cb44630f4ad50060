package connect

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

// prefixService serves PrefixService.
type prefixService struct{ *Server }

func (s *prefixService) DeleteStreams(ctx context.Context, r *varvev1.DeleteStreamsRequest) (*varvev1.DeleteStreamsResponse, error) {
	d, err := s.api.Streams.DeleteByPrefix(ctx, callerOf(ctx), streamapi.DeleteStreamsRequest{
		Prefix: r.GetPrefix(), Purge: r.GetPurge(), DryRun: r.GetDryRun(), PageToken: r.GetPageToken(),
	})
	return &varvev1.DeleteStreamsResponse{
		Streams: each(d.Streams, deletedStreamOut), NextPageToken: d.NextPageToken, Safe: true, OldVersionsKept: d.OldVersionsKept,
		Feeds: d.Feeds, CopiesGoneTime: timeIfSet(d.CopiesGone), DeadLettersPending: d.LettersPending, UndeletedCopies: d.Copies,
	}, err
}

func deletedStreamOut(st streamapi.DeletedStream) *varvev1.DeletedStream {
	return &varvev1.DeletedStream{Name: st.Stream.String(), Incarnation: uint64(st.Through), DeletedBefore: st.DeletedBefore}
}

func (s *prefixService) ListFolder(ctx context.Context, r *varvev1.ListFolderRequest) (*varvev1.ListFolderResponse, error) {
	entries, next, err := s.api.Folders.List(ctx, callerOf(ctx), api.ListRequest{Prefix: r.GetPrefix(), PageToken: r.GetPageToken(), PageSize: r.GetPageSize()})
	return &varvev1.ListFolderResponse{Entries: each(entries, folderEntryOut), NextPageToken: next}, err
}

func folderEntryOut(entry streamapi.FolderEntry) *varvev1.FolderEntry {
	out := &varvev1.FolderEntry{Name: entry.Name}
	if entry.Stream != nil {
		out.Stream = streamOut(*entry.Stream)
	}
	return out
}
