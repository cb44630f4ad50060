package adminapi

import (
	"context"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

// FolderStatsEntry is a stream with its figures, or a folder.
type FolderStatsEntry struct {
	Name  string       // As in [streamapi.FolderEntry].
	Stats *StreamStats // It is nil for a folder.
}

// ListFolder is [streamapi.Folders.List] with the figures of the streams. A page is shorter if they have many shards.
func (s Stats) ListFolder(ctx context.Context, by api.Caller, r api.ListRequest) ([]FolderStatsEntry, string, error) {
	entries, next, err := streamapi.NewFolders(s.core).List(ctx, by, r)
	if err != nil {
		return nil, "", err
	}
	var streams []api.Stream
	shards := uint32(0)
	for i, entry := range entries {
		if entry.Stream == nil {
			continue
		}
		shards += entry.Stream.Shards
		if shards > maxStatsShards {
			entries, next = entries[:i], entries[i-1].Name
			break
		}
		streams = append(streams, *entry.Stream)
	}
	stats, err := s.collect(ctx, by, streams)
	if err != nil {
		return nil, "", err
	}
	out := make([]FolderStatsEntry, len(entries))
	for i, entry := range entries {
		out[i].Name = entry.Name
		if entry.Stream != nil {
			out[i].Stats, stats = &stats[0], stats[1:]
		}
	}
	return out, next, nil
}
