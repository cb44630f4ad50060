package catalog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

const (
	// dirFeeds has the row of each feed again, as it was at its creation or at the last change of its patterns.
	dirFeeds = "feeds/"
	// keyFeedAdded is rewritten with every new feed, so that concurrent creations cannot exceed the limit.
	keyFeedAdded = "feed-added"

	// MaxFeeds is the most feeds of a namespace.
	MaxFeeds        = 16
	maxFeedPatterns = 16
	feedRetention   = 7 * day
)

// Feeds lists the streams that are feeds, changes what they copy, and tracks which purges they still need.
type Feeds struct{ c *Catalog }

// FeedConfig says what a feed copies. [Streams.Update] keeps it.
type FeedConfig struct {
	Patterns   FeedPatterns `json:"patterns"`
	OmitValues bool         `json:"omit_values,omitempty"`
	Since      meta.Micros  `json:"since"` // Records with an earlier append time are not copied.
	// Undeleted says that the stream began with the copies of an earlier feed.
	Undeleted bool `json:"undeleted,omitempty"`

	// Earlier has the patterns that the feed had before, newest first.
	Earlier EarlierPatterns `json:"earlier,omitempty"`
	// Truncated says that the oldest entries of Earlier were dropped. Since is the time of the last of those.
	Truncated bool `json:"truncated,omitempty"`
	// Origins has the other namespaces that an undeleted feed has been in.
	Origins FeedOrigins `json:"origins,omitempty"`

	// Creator is the token that last set the patterns, if that is known. It needs [FeatureSafeDefaults].
	Creator string `json:"creator,omitempty"`
	// Paused makes the feed refuse copies, so that its sources wait. It needs [FeatureSafeDefaults].
	Paused bool `json:"paused,omitempty"`
}

// IsFeed reports whether a stream with these settings is a feed.
func (c StreamConfig) IsFeed() bool { return len(c.Feed.Patterns) > 0 }

// MayHaveGaps reports whether compaction or a purge can have removed records from the middle of the stream.
func (c StreamConfig) MayHaveGaps() bool { return c.EverCompacted() || c.IsFeed() }

// Equal reports whether two feeds have the same settings.
func (f FeedConfig) Equal(o FeedConfig) bool {
	sameSources := slices.Equal(f.Patterns, o.Patterns) && slices.Equal(f.Origins, o.Origins)
	sameHistory := slices.EqualFunc(f.Earlier, o.Earlier, PatternPeriod.equal) && f.Truncated == o.Truncated
	sameStart := f.Since == o.Since && f.Undeleted == o.Undeleted
	sameOptions := f.OmitValues == o.OmitValues && f.Creator == o.Creator && f.Paused == o.Paused
	return sameSources && sameHistory && sameStart && sameOptions
}

// IsZero reports whether nothing is set. Such settings are left out of a stored row.
func (f FeedConfig) IsZero() bool { return f.Equal(FeedConfig{}) }

// Matches reports whether a pattern matches a name without its namespace.
func (f FeedConfig) Matches(name string) bool { return f.Patterns.Match(name) }

func (c StreamConfig) validateFeed() error {
	if c.Feed.IsZero() {
		return nil
	}
	if c.Compact {
		return meta.Invalidf("a feed cannot be compacted, because all copies of a source have the same key: give it a retention instead")
	}
	return c.Feed.Patterns.Validate()
}

// feedDefaults returns what a feed inherits. Copies outlive their sources, so it always inherits a retention by
// age. The limits by size are meant for one source, and would be too small for the copies of all.
func feedDefaults(below StreamConfig) StreamConfig {
	below.RetentionAge = min(cmp.Or(below.RetentionAge, feedRetention), feedRetention)
	below.RetentionBytes = 0
	below.RetentionRecords = 0
	below.MaxRecordBytes = largeBatch // The sources have accepted the values under their own limits.
	return below
}

func feedKey(row StreamRow) string {
	return dirFeeds + row.Name.Escaped() + "/" + meta.Hex(row.Incarnation)
}

// List returns the feeds of a namespace, or with "" of all. Only the settings in [FeedConfig] are current.
func (x Feeds) List(ctx context.Context, namespace string) ([]StreamRow, error) {
	dir := dirFeeds
	if namespace != "" {
		dir += namespace + "/"
	}
	items, _, err := readAll(ctx, x.c.kv, dir)
	if err != nil {
		return nil, err
	}
	rows := make([]StreamRow, len(items))
	for i, kv := range items {
		if rows[i], err = DecodeStream(kv.Value); err != nil {
			return nil, corrupt(kv, err)
		}
	}
	return rows, nil
}

// anyCopies reports whether a feed copies a name.
func (x Feeds) anyCopies(ctx context.Context, n meta.StreamName) (bool, error) {
	feeds, err := x.List(ctx, n.Namespace)
	return slices.ContainsFunc(feeds, func(f StreamRow) bool { return f.Config.Feed.Matches(n.Name) }), err
}

// indexFeed returns the operations that list a stream if it is a feed. The sources of a restored one may be behind.
func indexFeed(row StreamRow, restored bool) (ops []kvstore.Op) {
	if !row.Config.IsFeed() {
		return nil
	} else if restored {
		ops = append(ops, FeedBacklog{Feed: row.Shard(0)}.put())
	}
	return append(ops, kvstore.Op{Key: feedKey(row), Value: EncodeStream(row)})
}

// add returns the part of a creation that concerns a feed, and completes the row of an undeleted one.
func (x Feeds) add(ctx context.Context, row *StreamRow, undeleted bool) (kvstore.Transaction, error) {
	if !row.Config.IsFeed() {
		return kvstore.Transaction{}, nil
	}
	added, _, _, err := x.c.kv.Get(ctx, keyFeedAdded)
	if err != nil {
		return kvstore.Transaction{}, err
	}
	feeds, err := x.List(ctx, row.Name.Namespace)
	others := 0
	for _, f := range feeds {
		if f.Name != row.Name {
			others++
		}
	}
	if others >= MaxFeeds {
		err = meta.Invalidf("namespace %s has %d feeds, which is the maximum: delete one, or give one feed several patterns", row.Name.Namespace, others)
	}
	if f := &row.Config.Feed; undeleted {
		f.Undeleted = true
		if age := max(cmp.Or(row.Config.RetentionAge, feedRetention), time.Hour); !row.Config.UnlimitedAge {
			f.Since = max(f.Since, row.Created-meta.Micros(age.Microseconds())) // Older copies would have expired.
		}
	}
	return kvstore.Transaction{
		If:   kvstore.Unchanged(keyFeedAdded, added.Mod, added.Value),
		Then: append(indexFeed(*row, undeleted), kvstore.Op{Key: keyFeedAdded, Value: encodeNumber(uint64(row.Incarnation))}),
	}, err
}

// adopt returns the operations for a stream that is adopted after a restore, as a feed or as a source.
func (x Feeds) adopt(ctx context.Context, row StreamRow) (ops []kvstore.Op, _ error) {
	if row.Config.IsFeed() {
		return indexFeed(row, true), nil
	}
	feeds, err := x.List(ctx, row.Name.Namespace)
	for _, f := range feeds {
		if f.Config.Feed.Matches(row.Name.Name) {
			ops = append(ops, FeedBacklog{Feed: f.Shard(0)}.put())
		}
	}
	return ops, err
}

// markRecovered sets [StreamConfig.Recovered] of an adopted stream that a feed copies.
func (x Feeds) markRecovered(ctx context.Context, s StreamShards) (StreamShards, error) {
	row := &s.Stream
	if row.Config.IsFeed() {
		return s, nil
	}
	if copied, err := x.anyCopies(ctx, row.Name); !copied {
		return s, err
	}
	next := make([]meta.Offset, row.Shards)
	for _, shard := range s.Shards {
		next[shard.ID.Shard] = shard.Base.Next
	}
	row.Config.Recovered = next
	row.Updated = max(row.Updated+1, meta.MicrosOf(x.c.opt.Now()))
	return s, nil
}
