package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"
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
	// Patterns are names without the namespace, separated by commas. A "*" matches any characters.
	Patterns   string      `json:"patterns"`
	OmitValues bool        `json:"omit_values,omitempty"`
	Since      meta.Micros `json:"since"` // Records with an earlier append time are not copied.
	// Undeleted says that the stream began with the copies of an earlier feed.
	Undeleted bool `json:"undeleted,omitempty"`

	// Earlier has the patterns that the feed had before, newest first. Each entry is the time until which they applied,
	// a space and the patterns, and ends with a semicolon.
	Earlier string `json:"earlier,omitempty"`
	// Truncated says that the oldest entries of Earlier were dropped. Since is the time of the last of those.
	Truncated bool `json:"truncated,omitempty"`
	// Origins has the other namespaces that an undeleted feed has been in, separated by spaces.
	Origins string `json:"origins,omitempty"`

	// Creator is the token that last set the patterns, if that is known. It needs [FeatureSafeDefaults].
	Creator string `json:"creator,omitempty"`
	// Paused makes the feed refuse copies, so that its sources wait. It needs [FeatureSafeDefaults].
	Paused bool `json:"paused,omitempty"`
}

// IsFeed reports whether a stream with these settings is a feed.
func (c StreamConfig) IsFeed() bool { return c.Feed.Patterns != "" }

// MayHaveGaps reports whether compaction or a purge can have removed records from the middle of the stream.
func (c StreamConfig) MayHaveGaps() bool { return c.EverCompacted() || c.IsFeed() }

// JoinFeedPatterns validates patterns, and returns them as [FeedConfig.Patterns].
func JoinFeedPatterns(patterns []string) (string, error) {
	if len(patterns) == 0 || len(patterns) > maxFeedPatterns {
		return "", meta.Invalidf("a feed needs 1 to %d patterns, such as \"chat/*\", and this one has %d", maxFeedPatterns, len(patterns))
	}
	for _, p := range patterns {
		if (meta.StreamName{Namespace: "any", Name: strings.ReplaceAll(p, "*", "x")}).Validate() != nil {
			return "", meta.Invalidf("feed pattern %q can match no stream: use a name without its namespace, with * for any characters, as in \"chat/*\"", clip(p))
		}
	}
	return strings.Join(patterns, ","), nil
}

// List returns the patterns.
func (f FeedConfig) List() []string { return strings.Split(f.Patterns, ",") }

// Matches reports whether a pattern matches a name without its namespace.
func (f FeedConfig) Matches(name string) bool { return matchAny(f.Patterns, name) }

func matchAny(patterns, name string) bool {
	for pattern := range strings.SplitSeq(patterns, ",") {
		if matchStars(pattern, name) {
			return true
		}
	}
	return false
}

func matchStars(pattern, name string) bool {
	literal, pattern, more := strings.Cut(pattern, "*")
	name, ok := strings.CutPrefix(name, literal)
	for ok && more {
		if literal, pattern, more = strings.Cut(pattern, "*"); !more {
			return strings.HasSuffix(name, literal)
		}
		_, name, ok = strings.Cut(name, literal)
	}
	return ok && name == ""
}

func (c StreamConfig) validateFeed() error {
	if c.Feed == (FeedConfig{}) {
		return nil
	}
	if c.Compact {
		return meta.Invalidf("a feed cannot be compacted, because all copies of a source have the same key: give it a retention instead")
	}
	_, err := JoinFeedPatterns(c.Feed.List())
	return err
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
