package feedapi

import (
	"context"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// setPaused pauses or resumes a feed for a caller who may manage it. To resume it, the caller needs the rights of its creation.
func (s Feeds) setPaused(ctx context.Context, by api.Caller, feed catalog.StreamRow, paused bool) (api.Stream, error) {
	access.Note(ctx, "paused", paused)
	if !paused && feed.Config.IsFeed() {
		if err := s.authorizePatterns(ctx, by, feed.Name.Namespace, feed.Config.Feed.Patterns); err != nil {
			return api.Stream{}, err
		}
	}
	row, err := s.catalog.Feeds().Pause(ctx, feed, paused)
	if err != nil {
		return api.Stream{}, err
	}
	_, _ = s.askForLag(ctx, row.Shard(0), false) // Each broker reads the feed for this.
	s.broker.Journal().Save(ctx)
	return s.core.Refresh(ctx, row)
}
