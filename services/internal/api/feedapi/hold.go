package feedapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/feed"
)

// This file tells the expiry and the compaction of a source whether a feed still needs it.

// LacksRecords is that of [broker.Holders].
func (c Service) LacksRecords(ctx context.Context, of, source *catalog.StreamRow) (bool, error) {
	lags, err := c.sourceLags(ctx, of, source)
	if slices.ContainsFunc(lags, func(lag FeedLag) bool { return lag.Records > 0 }) {
		return true, nil
	}
	return false, err
}

// FeedBehind returns a feed that lacks more than the given number of the newest records in some shard of a source, or "".
func (c Service) FeedBehind(ctx context.Context, source *catalog.StreamRow, newest []uint64) (string, error) {
	if source.Config.IsFeed() {
		return "", nil
	}
	if err := c.feeds.Refresh(ctx); err != nil {
		return "", err
	}
	for _, of := range slices.Collect(c.feeds.Matching(source.Name)) {
		lags, err := c.sourceLags(ctx, of, source)
		if err != nil {
			return "", err
		}
		for shard, lag := range lags {
			if lag.Records > newest[shard] {
				return of.Name.String(), nil
			}
		}
	}
	return "", nil
}

// sourceLags returns what a feed lacks of each shard of a source.
func (c Service) sourceLags(ctx context.Context, of, source *catalog.StreamRow) ([]FeedLag, error) {
	return api.InParallel(int(source.Shards), func(i int) (FeedLag, error) {
		id := source.Shard(uint32(i))
		return onFeedLeader(ctx, c.state, id, func() (FeedLag, error) { return c.sourceLag(ctx, of.Shard(0), id) },
			func(leader Forwarder) (FeedLag, error) { return leader.SourceLag(ctx, of.Shard(0), id) })
	})
}

// SourceLag returns to another broker how many records of a source's shard a feed lacks.
func (s Feeds) SourceLag(ctx context.Context, by api.Caller, of, source meta.ShardID) (FeedLag, error) {
	if err := cmp.Or(s.core.RequireBroker(ctx, by), of.Stream.Validate(), source.Stream.Validate()); err != nil {
		return FeedLag{}, err
	}
	return s.sourceLag(ctx, of, source)
}

// sourceLag wakes no shard. It counts the records of open transactions too, which may still be committed.
func (c *state) sourceLag(ctx context.Context, of, source meta.ShardID) (FeedLag, error) {
	records, err := c.feeds.Uncopied(ctx, of, source, func(position string) (feed.State, error) {
		stored, err := c.broker.Positions(ctx, source, position)
		st := feed.State{Lineage: stored.Lineage, Start: stored.Start, Tail: stored.Tail, End: stored.Tail, LastTime: stored.LastTime}
		for _, p := range stored.Groups {
			st.Stored = p
		}
		return st, err
	})
	return FeedLag{Records: records}, err
}
