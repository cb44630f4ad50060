package catalog

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// This file changes the patterns of a feed. The feed remembers its earlier ones, because a source that has matched
// all along may still have old records to copy, and one that begins to match must not have its history copied.

// maxEarlier bounds the stored length of [FeedConfig.Earlier]. It fits the longest patterns twice.
const maxEarlier = 8 << 10

// SinceFor returns the append time from which the records of a matching name are copied.
func (f FeedConfig) SinceFor(name string) meta.Micros {
	for _, period := range f.Earlier {
		if !period.Patterns.Match(name) {
			return max(period.Until, f.Since)
		}
	}
	return f.Since
}

// MayHave reports whether the feed may hold copies of a name, which need not match any more.
func (f FeedConfig) MayHave(name string) bool {
	for _, period := range f.Earlier {
		if period.Patterns.Match(name) {
			return true
		}
	}
	return f.Truncated || f.Matches(name)
}

// PatternChange describes a change of a feed's patterns.
type PatternChange struct {
	Patterns FeedPatterns
	Since    meta.Micros // A stream that begins to match is copied from this append time on.
	Creator  string      // It replaces [FeedConfig.Creator] if the patterns change.
	CopiedTo meta.Micros // The feed is known to have all records that were appended before this time.
}

// withPatterns returns the settings after a change. It fails if it would have to forget patterns whose records the
// feed may not have copied yet.
func (f FeedConfig) withPatterns(change PatternChange) (FeedConfig, error) {
	if err := change.Patterns.Validate(); err != nil {
		return f, err
	}
	if slices.Equal(change.Patterns, f.Patterns) {
		return f, nil
	}
	f.Earlier = append(EarlierPatterns{{change.Since, f.Patterns}}, f.Earlier...)
	f.Patterns = slices.Clone(change.Patterns)
	f.Creator = change.Creator
	for len(f.Earlier.String()) > maxEarlier {
		oldest := len(f.Earlier) - 1
		until := f.Earlier[oldest].Until
		if until > change.CopiedTo {
			return f, meta.Errorf(meta.ErrUnavailable, "the patterns were changed too often while the feed was behind: try again when it has caught up")
		}
		f.Since = max(f.Since, until)
		f.Earlier = f.Earlier[:oldest]
		f.Truncated = true
	}
	return f, nil
}

// SetPatterns changes the patterns of one incarnation of a feed, and returns its row. Errors: meta.ErrNotFound,
// meta.ErrInvalid.
func (x Feeds) SetPatterns(ctx context.Context, feed StreamRow, to PatternChange) (StreamRow, error) {
	return x.change(ctx, "change the patterns of", feed, func(f FeedConfig) (FeedConfig, error) { return f.withPatterns(to) })
}

// Pause pauses or resumes one incarnation of a feed. Errors: meta.ErrNotFound, meta.ErrInvalid, [*NotFinalized].
func (x Feeds) Pause(ctx context.Context, feed StreamRow, paused bool) (StreamRow, error) {
	if err := x.c.Require(ctx, FeatureSafeDefaults, "pausing a feed"); err != nil {
		return StreamRow{}, err
	}
	return x.change(ctx, "pause or resume", feed, func(f FeedConfig) (FeedConfig, error) {
		f.Paused = paused
		return f, nil
	})
}

func (x Feeds) change(ctx context.Context, action string, feed StreamRow, edit func(FeedConfig) (FeedConfig, error)) (StreamRow, error) {
	return update(ctx, x.c, action+" feed "+feed.Name.String(), func() (StreamRow, error) {
		row, err := x.c.Stream(ctx, feed.Name)
		if err != nil {
			return row, err
		}
		if row.Incarnation != feed.Incarnation {
			return StreamRow{}, errIncarnationGone(feed.Name, feed.Incarnation)
		}
		if !row.Config.IsFeed() {
			return row, meta.Invalidf("stream %s is not a feed: create one with `varve stream create --feed`", row.Name)
		}
		changed, err := edit(row.Config.Feed)
		if err != nil {
			return row, err
		}
		if changed.Equal(row.Config.Feed) {
			return row, nil
		}
		read := kvstore.Unchanged(streamKey(row.Name), row.Revision, EncodeStream(row))
		row.Config.Feed = changed
		row.Updated = max(row.Updated+1, meta.MicrosOf(x.c.opt.Now()))
		r, err := x.c.commitJournaled(ctx, kvstore.Transaction{
			If:   read,
			Then: append(indexFeed(row, false), kvstore.Op{Key: streamKey(row.Name), Value: EncodeStream(row)}),
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		row.Revision = r.Revision
		return row, err
	})
}
