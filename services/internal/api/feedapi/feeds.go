package feedapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/feed"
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

// FeedIndexUnknown is [feed.IndexUnknown].
const FeedIndexUnknown = feed.IndexUnknown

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
		config.Feed.Patterns, err = catalog.JoinFeedPatterns(r.Patterns)
	}
	// No name has a "*", so a scope covers a pattern only if it covers all names that begin like it.
	for i := 0; i < len(r.Patterns) && err == nil; i++ {
		err = s.core.Authorize(ctx, by, access.Action{Verb: access.Read, Namespace: n.Namespace, Stream: r.Patterns[i]})
	}
	if err == nil {
		err = api.ValidateRequestID(r.RequestID)
	}
	if err != nil {
		return api.Stream{}, err
	}
	access.Changes(ctx, n.String())
	access.Note(ctx, "patterns", config.Feed.Patterns)
	access.Note(ctx, "omit_values", r.OmitValues)
	// A leader that has not heard of the feed yet dates its records by its own clock.
	config.Feed.OmitValues, config.Feed.Since = r.OmitValues, s.broker.Clock().LikelyTime()-meta.Micros(clock.Tolerance.Microseconds())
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
	ctx, cancel := context.WithTimeout(ctx, feedWait)
	defer cancel()
	counts, unread := api.InParallel(int(row.Shards), func(i int) (FeedMissed, error) {
		id := row.Shard(uint32(i))
		return onFeedLeader(ctx, s.state, id, func() (FeedMissed, error) { return s.missedIn(ctx, id) },
			func(leader Forwarder) (FeedMissed, error) { return leader.FeedMissed(ctx, id) })
	})
	for _, m := range counts {
		d.Missed.Add(m)
	}
	d.Partial = unanswered != nil || unread != nil
	return d, nil
}

// FeedsWithCopies returns the feeds that may hold copies of a name's records.
func (c Service) FeedsWithCopies(ctx context.Context, n meta.StreamName) (names []string, _ error) {
	rows, err := c.catalog.Feeds(ctx, n.Namespace)
	for _, row := range rows {
		if row.Config.Feed.Matches(n.Name) {
			names = append(names, row.Name.String())
		}
	}
	return names, err
}
