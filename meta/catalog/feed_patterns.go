package catalog

import (
	"context"
	"iter"
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// This file changes the patterns of a feed. The feed remembers its earlier ones, because a source that has matched
// all along may still have old records to copy, and one that begins to match must not have its history copied.

// maxEarlier bounds the length of [FeedConfig.Earlier]. It fits the longest patterns twice.
const maxEarlier = 8 << 10

// earlier yields the entries of [FeedConfig.Earlier].
func (f FeedConfig) earlier() iter.Seq2[meta.Micros, string] {
	return func(yield func(until meta.Micros, patterns string) bool) {
		for rest := f.Earlier; rest != ""; {
			var entry string
			entry, rest, _ = strings.Cut(rest, ";")
			number, patterns, _ := strings.Cut(entry, " ")
			until, _ := strconv.ParseInt(number, 10, 64) // Only withPatterns writes it.
			if !yield(meta.Micros(until), patterns) {
				return
			}
		}
	}
}

// SinceFor returns the append time from which the records of a matching name are copied.
func (f FeedConfig) SinceFor(name string) meta.Micros {
	for until, patterns := range f.earlier() {
		if !matchAny(patterns, name) {
			return max(until, f.Since)
		}
	}
	return f.Since
}

// MayHave reports whether the feed may hold copies of a name, which need not match any more.
func (f FeedConfig) MayHave(name string) bool {
	for _, patterns := range f.earlier() {
		if matchAny(patterns, name) {
			return true
		}
	}
	return f.Truncated || f.Matches(name)
}

// PatternChange describes a change of a feed's patterns.
type PatternChange struct {
	Patterns []string
	Since    meta.Micros // A stream that begins to match is copied from this append time on.
	Creator  string      // It replaces [FeedConfig.Creator] if the patterns change.
	CopiedTo meta.Micros // The feed is known to have all records that were appended before this time.
}

func (f FeedConfig) withPatterns(change PatternChange) (FeedConfig, error) {
	patterns, err := JoinFeedPatterns(change.Patterns)
	if err != nil {
		return f, err
	}
	if patterns == f.Patterns {
		return f, nil
	}
	f.Earlier = strconv.FormatInt(int64(change.Since), 10) + " " + f.Patterns + ";" + f.Earlier
	f.Patterns = patterns
	f.Creator = change.Creator
	for len(f.Earlier) > maxEarlier {
		cut := strings.LastIndexByte(f.Earlier[:len(f.Earlier)-1], ';') + 1
		for until := range (FeedConfig{Earlier: f.Earlier[cut:]}).earlier() {
			if until > change.CopiedTo {
				return f, meta.Errorf(meta.ErrUnavailable, "the patterns were changed too often while the feed was behind: try again when it has caught up")
			}
			f.Since = max(f.Since, until)
		}
		f.Earlier = f.Earlier[:cut]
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
		if changed == row.Config.Feed {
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
