package feedapi

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Feeds holds the operations on feeds.
type Feeds struct{ *state }

// The types of package feed that protocols need.
type (
	FeedLag     = feed.Lag     // What a feed has yet to copy.
	FeedMissed  = feed.Missed  // What it could not copy.
	FeedMessage = feed.Message // A request between brokers.
	FeedPart    = feed.Part    // The part of one source in it.
	FeedReply   = feed.Reply   // A reply between brokers.
)

// feedWait is how long an operation on a feed, or a removal of a source's records, waits for the brokers.
const feedWait = 5 * time.Second

// CreateFeedRequest creates a feed. The first fields are those of streamapi.CreateStreamRequest.
type CreateFeedRequest struct {
	Name       string
	Shards     uint32
	Settings   *api.StreamSettings
	RequestID  string
	Patterns   []string
	OmitValues bool
}

// Create creates a feed.
func (s Feeds) Create(ctx context.Context, by api.Caller, r CreateFeedRequest) (api.Stream, error) {
	n, _, err := s.core.AuthorizeStream(ctx, by, access.Manage, api.StreamRef{Name: r.Name})
	if err != nil {
		return api.Stream{}, err
	}
	config, err := r.Settings.Apply(api.StreamConfig{})
	if err == nil {
		config.Feed.Patterns = slices.Clone(r.Patterns)
		err = s.authorizePatterns(ctx, by, n.Namespace, r.Patterns)
	}
	if err == nil {
		err = api.ValidateRequestID(r.RequestID)
	}
	if err != nil {
		return api.Stream{}, err
	}
	config.Feed.Creator, err = s.core.Creator(ctx, by)
	if err != nil {
		return api.Stream{}, err
	}
	access.Changes(ctx, n.String())
	access.Note(ctx, "patterns", config.Feed.Patterns.String())
	access.Note(ctx, "omit_values", r.OmitValues)
	config.Feed.OmitValues, config.Feed.Since = r.OmitValues, s.startTime(ctx, n)
	row, err := s.core.CreateStream(ctx, catalog.CreateStream{Name: n, Shards: r.Shards, Config: config, Request: r.RequestID, Journaled: true, NoTTL: true}, false)
	if err != nil {
		return api.Stream{}, err
	}
	// Each broker reads the feed for this. One that is late copies the records too, unless they are deleted first.
	_, _ = s.askForLag(ctx, row.Shard(0), false)
	s.broker.Journal().Save(ctx)
	return s.core.Refresh(ctx, row)
}

// FeedDescription is the state of a feed.
type FeedDescription struct {
	Stream  api.Stream
	Lag     FeedLag
	Missed  FeedMissed
	Partial bool // Some brokers or shards did not answer.
}

// Describe returns the state of a feed. It wakes no shard.
func (s Feeds) Describe(ctx context.Context, by api.Caller, name string) (d FeedDescription, err error) {
	if d.Stream, err = s.core.DescribeStream(ctx, by, name); err != nil {
		return d, err
	}
	row := &d.Stream.StreamRow
	if !row.Config.IsFeed() {
		return d, meta.Invalidf("stream %s is not a feed: create one with `varve stream create --feed`", row.Name)
	}
	if d.Lag, err = s.feeds.HibernatingLag(ctx, row); err != nil {
		return d, err
	}
	awake, unanswered := s.askForLag(ctx, row.Shard(0), false)
	d.Lag.Add(awake)
	down, unlisted := s.lagOfDownBrokers(ctx, row)
	d.Lag.Add(down)
	reports, unread := s.reports(ctx, row)
	for _, report := range reports {
		d.Missed.Add(report.Missed)
	}
	d.Partial = unanswered != nil || unlisted != nil || unread != nil
	return d, nil
}

// lagOfDownBrokers reports a source whose replicas are all on brokers that are down, so that none can report it.
func (c *state) lagOfDownBrokers(ctx context.Context, row *catalog.StreamRow) (FeedLag, error) {
	ctx, cancel := withFeedWait(ctx)
	defer cancel()
	runs := func(id meta.BrokerID) bool {
		_, found := c.broker.Registry().Find(id)
		return found
	}
	holders, err := c.catalog.Shards().Holders(ctx)
	for _, holder := range slices.DeleteFunc(holders, runs) {
		for shard, err := range c.catalog.Shards().EachHeld(ctx, holder) {
			if err != nil {
				return FeedLag{}, err
			}
			name := shard.ID.Stream
			isSource := name.Namespace == row.Name.Namespace && name != row.Name && row.Config.Feed.Matches(name.Name)
			if isSource && !slices.ContainsFunc(shard.Members, func(m meta.Member) bool { return runs(m.Broker) }) {
				return feed.UnledLag(shard.ID), nil
			}
		}
	}
	return FeedLag{}, err
}
