package connect

import (
	"context"
	"slices"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/feedapi"
)

// feedService serves FeedService, FeedPatternService and FeedPeerService.
type feedService struct{ *Server }

func (s *feedService) CreateFeed(ctx context.Context, r *varvev1.CreateFeedRequest) (*varvev1.CreateFeedResponse, error) {
	settings, err := streamSettingsIn(r.GetSettings())
	if err != nil {
		return nil, err
	}
	st, err := s.api.Feeds.Create(ctx, callerOf(ctx), feedapi.CreateFeedRequest{
		Name: r.GetStream(), Shards: r.GetShards(), Settings: settings, RequestID: r.GetRequestId(),
		Patterns: r.GetFeed().GetPatterns(), OmitValues: r.GetFeed().GetOmitValues(),
	})
	return &varvev1.CreateFeedResponse{Stream: streamOut(st)}, err
}

func (s *feedService) DescribeFeed(ctx context.Context, r *varvev1.DescribeFeedRequest) (*varvev1.DescribeFeedResponse, error) {
	d, err := s.api.Feeds.Describe(ctx, callerOf(ctx), r.GetStream())
	return &varvev1.DescribeFeedResponse{
		Stream: streamOut(d.Stream), Lag: feedLagOut(d.Lag), Missed: feedMissedOut(d.Missed), Partial: d.Partial, Paused: d.Stream.Config.Feed.Paused,
	}, err
}

func (s *feedService) SetFeedPatterns(ctx context.Context, r *varvev1.SetFeedPatternsRequest) (*varvev1.SetFeedPatternsResponse, error) {
	st, err := s.api.Feeds.SetPatterns(ctx, callerOf(ctx), feedapi.SetPatternsRequest{
		Stream: streamRefIn(r, r.Incarnation), Patterns: r.GetPatterns(), Paused: r.Paused, Confirm: r.GetConfirm(),
	})
	return &varvev1.SetFeedPatternsResponse{Stream: streamOut(st)}, err
}

func feedOut(c *api.StreamConfig) *varvev1.Feed {
	if !c.IsFeed() {
		return nil
	}
	return &varvev1.Feed{Patterns: slices.Clone(c.Feed.Patterns), OmitValues: c.Feed.OmitValues}
}

func feedLagOut(l feedapi.FeedLag) *varvev1.FeedLag {
	return &varvev1.FeedLag{Sources: l.Sources, Records: l.Records, Age: durationIfSet(l.Age), Error: l.Error, Incomplete: l.Incomplete}
}

func feedLagIn(m *varvev1.FeedLag) feedapi.FeedLag {
	return feedapi.FeedLag{Sources: m.GetSources(), Records: m.GetRecords(), Age: m.GetAge().AsDuration(), Error: m.GetError(), Incomplete: m.GetIncomplete()}
}

func feedMissedOut(m feedapi.FeedMissed) *varvev1.FeedMissed {
	out := &varvev1.FeedMissed{Deleted: m.Deleted, Removed: m.Removed, LastSource: m.Source}
	if m.Last != 0 {
		out.LastTime = timeOut(m.Last)
	}
	return out
}

func feedMissedIn(m *varvev1.FeedMissed) feedapi.FeedMissed {
	return feedapi.FeedMissed{Deleted: m.GetDeleted(), Removed: m.GetRemoved(), Last: timeIn(m.GetLastTime()), Source: m.GetLastSource()}
}
