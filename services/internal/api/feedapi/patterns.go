package feedapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/security/access"
)

// lagPoll is the time between two looks at a feed that is catching up.
const lagPoll = 100 * time.Millisecond

// authorizePatterns validates patterns, and checks that the caller may read all that they match.
func (s Feeds) authorizePatterns(ctx context.Context, by api.Caller, namespace string, patterns catalog.FeedPatterns) error {
	if err := patterns.Validate(); err != nil {
		return err
	}
	// No name has a "*", so a scope covers a pattern only if it covers all names that begin like it.
	for _, pattern := range patterns {
		if err := s.core.Authorize(ctx, by, access.Action{Verb: access.Read, Namespace: namespace, Stream: pattern}); err != nil {
			return err
		}
	}
	return nil
}

// earliestNow returns the earliest append time of a new record. A leader that has not heard of a pattern yet dates
// its records by its own clock.
func (c *state) earliestNow() meta.Micros {
	return c.broker.Clock().LikelyTime() - meta.Micros(clock.Tolerance.Microseconds())
}

// SetPatternsRequest replaces the patterns of a feed.
type SetPatternsRequest struct {
	Stream   api.StreamRef
	Patterns []string
	Paused   *bool // Unless it is nil, the request pauses or resumes the feed instead, and has no patterns.
	Confirm  bool  // Remove a pattern although the feed is behind.
}

// SetPatterns replaces the patterns of a feed.
func (s Feeds) SetPatterns(ctx context.Context, by api.Caller, r SetPatternsRequest) (_ api.Stream, err error) {
	defer s.core.Complete(ctx, &err)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Manage, r.Stream)
	if err != nil {
		return api.Stream{}, err
	}
	patterns := catalog.FeedPatterns(r.Patterns)
	if r.Paused == nil {
		err = s.authorizePatterns(ctx, by, n.Namespace, patterns)
	} else if len(r.Patterns) > 0 {
		err = meta.Invalidf("one request cannot both set the patterns of feed %s and pause or resume it: make two", n)
	}
	if err != nil {
		return api.Stream{}, err
	}
	row, err := s.core.CurrentRow(ctx, n)
	if err != nil {
		return api.Stream{}, api.NameDeleted(n, want, err)
	}
	if want != 0 && want != row.Incarnation {
		return api.Stream{}, &api.StreamDeleted{Stream: n, Asked: want, Current: row.Incarnation}
	}
	access.Changes(ctx, n.String())
	if r.Paused != nil {
		return s.setPaused(ctx, by, row, *r.Paused)
	}
	access.Note(ctx, "patterns", patterns.String())
	change := catalog.PatternChange{Patterns: r.Patterns}
	change.Creator, err = s.core.Creator(ctx, by)
	if err != nil {
		return api.Stream{}, err
	}
	if row.Config.IsFeed() {
		if err := s.awaitRemovedSources(ctx, &row, patterns, r.Confirm); err != nil {
			return api.Stream{}, err
		}
		change.CopiedTo = s.copiedTo(ctx, &row)
	}
	change.Since = s.startTime(ctx, n)
	if row, err = s.catalog.Feeds().SetPatterns(ctx, row, change); err != nil {
		return api.Stream{}, api.NameDeleted(n, want, err)
	}
	_, _ = s.askForLag(ctx, row.Shard(0), false) // Each broker reads the patterns for this.
	s.broker.Journal().Save(ctx)
	return s.core.Refresh(ctx, row)
}

// awaitRemovedSources fails unless new patterns keep all sources, or the feed soon has all records from before the
// call. It would otherwise neither copy nor count the last records of the sources that it loses. A caller who has
// confirmed that loss waits too, so that the feed copies what it can.
func (c *state) awaitRemovedSources(ctx context.Context, row *catalog.StreamRow, next catalog.FeedPatterns, confirmed bool) error {
	// A "*" of an old pattern can only be matched by a "*" of a new one, which then matches all the same names.
	if !slices.ContainsFunc(row.Config.Feed.Patterns, func(old string) bool { return !next.Match(old) }) {
		return nil
	}
	lag, caughtUp := c.catchesUp(ctx, row)
	if caughtUp || confirmed {
		return nil
	}
	state := "is behind"
	if row.Config.Feed.Paused {
		state = "is paused and behind"
	}
	if lag.Records > 0 {
		state += " by " + unit.Count(lag.Records, "record")
	}
	return meta.Errorf(meta.ErrUnconfirmed, "feed %s %s: unless it catches up first, removing a pattern gives up the uncopied records "+
		"of the streams that no longer match, and they are not counted as missed", row.Name, state)
}

// catchesUp waits a while for a feed, and reports whether it has all records that were appended before the call. If
// not, it returns the last lag that it has seen.
func (c *state) catchesUp(ctx context.Context, row *catalog.StreamRow) (last FeedLag, caughtUp bool) {
	ctx, cancel := withFeedWait(ctx)
	defer cancel()
	began := time.Now()
	for {
		waited := time.Since(began)
		lag, known := c.wholeLag(ctx, row)
		// Records behind an open transaction have no age, and show only as an error.
		onlyNewer := lag.Error == "" && lag.Age < waited
		if known && (lag.Sources == 0 || onlyNewer) {
			return FeedLag{}, true
		}
		if known {
			last = lag
		}
		if c.core.Pause(ctx, lagPoll) != nil {
			return last, false
		}
	}
}

// copiedTo returns a time before which the feed has all records, or 0 if that is not known.
func (c *state) copiedTo(ctx context.Context, row *catalog.StreamRow) meta.Micros {
	ctx, cancel := withFeedWait(ctx)
	defer cancel()
	lag, known := c.wholeLag(ctx, row)
	if !known {
		return 0
	}
	return c.earliestNow() - meta.Micros(lag.Age.Microseconds())
}

// wholeLag returns the lag of a feed, and whether it includes every source.
func (c *state) wholeLag(ctx context.Context, row *catalog.StreamRow) (_ FeedLag, known bool) {
	lag, unread := c.feeds.HibernatingLag(ctx, row)
	awake, unanswered := c.askForLag(ctx, row.Shard(0), false)
	lag.Add(awake)
	down, unlisted := c.lagOfDownBrokers(ctx, row)
	lag.Add(down)
	return lag, cmp.Or(unread, unanswered, unlisted) == nil && !lag.Incomplete
}
