package catalog

import (
	"context"
	"iter"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirFeedBacklog has a key FEED-SHARD/TIME/SOURCE-SHARD for each [FeedBacklog].
const dirFeedBacklog = "feed-backlog/"

// FeedBacklogs finds the hibernating shards that a feed has not copied to their end, without waking any of them.
type FeedBacklogs struct{ c *Catalog }

// FeedBacklog notes a hibernating shard that has work left for a feed. Without a source, it says that any may have.
type FeedBacklog struct {
	Feed, Source meta.ShardID
	Oldest       meta.Micros // The append time of the first uncopied record.
	// The following fields serve to count the uncopied records, also after the source was deleted.
	Lineage    meta.Lineage
	Next, Tail meta.Offset
	Floor      meta.Offset // An offset of the feed that precedes the copies from Next on.
	Revision   meta.Revision
}

type feedBacklogWire struct {
	Level   uint16       `json:"level"`
	Feed    string       `json:"feed"`
	Source  string       `json:"source"`
	Oldest  meta.Micros  `json:"oldest"`
	Lineage meta.Lineage `json:"lineage"`
	Next    meta.Offset  `json:"next"`
	Tail    meta.Offset  `json:"tail"`
	Floor   meta.Offset  `json:"floor"`
}

func (b FeedBacklog) dir() string { return dirFeedBacklog + b.Feed.Key() + "/" }

func (b FeedBacklog) put() kvstore.Op {
	w := feedBacklogWire{Level: historyLevel, Feed: b.Feed.Key(), Oldest: b.Oldest, Lineage: b.Lineage, Next: b.Next, Tail: b.Tail, Floor: b.Floor}
	key := b.dir() + meta.Hex(uint64(b.Oldest))
	if b.Source != (meta.ShardID{}) {
		w.Source = b.Source.Key()
		key += "/" + w.Source
	}
	return kvstore.Op{Key: key, Value: encode(w)}
}

func decodeFeedBacklog(kv kvstore.KeyValue) (FeedBacklog, error) {
	w, err := decode(kv, historyLevel, func(w *feedBacklogWire) uint16 { return w.Level })
	if err != nil {
		return FeedBacklog{}, err
	}
	b := FeedBacklog{Oldest: w.Oldest, Lineage: w.Lineage, Next: w.Next, Tail: w.Tail, Floor: w.Floor, Revision: kv.Mod}
	if b.Feed, err = parseShardKey(w.Feed); err == nil && w.Source != "" {
		b.Source, err = parseShardKey(w.Source)
	}
	if err != nil {
		return b, corrupt(kv, err)
	}
	return b, nil
}

// Oldest yields up to limit notes for each feed shard that has some, oldest first. Unless feed is nil, it
// yields only those of that feed.
func (x FeedBacklogs) Oldest(ctx context.Context, feed *StreamRow, limit int) iter.Seq2[[]FeedBacklog, error] {
	return func(yield func([]FeedBacklog, error) bool) {
		r := kvstore.RangeRequest{Prefix: dirFeedBacklog, Limit: limit}
		if feed != nil {
			r.Prefix += strings.TrimPrefix(incarnationDir(*feed), dirShards)
		}
		for {
			page, err := x.c.kv.Range(ctx, r)
			var notes []FeedBacklog
			for _, kv := range page.Items {
				var b FeedBacklog
				if b, err = decodeFeedBacklog(kv); err != nil || len(notes) > 0 && b.Feed != notes[0].Feed {
					break
				}
				notes = append(notes, b)
			}
			if err != nil {
				yield(nil, err)
			}
			if err != nil || len(notes) == 0 || !yield(notes, nil) {
				return
			}
			r.After = notes[0].dir() + "~"
		}
	}
}

// Add stores a note.
func (x FeedBacklogs) Add(ctx context.Context, b FeedBacklog) error {
	_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{b.put()}})
	return err
}

// After returns up to limit notes that follow one in its feed shard, oldest first.
func (x FeedBacklogs) After(ctx context.Context, last FeedBacklog, limit int) ([]FeedBacklog, error) {
	page, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: last.dir(), After: last.put().Key, Limit: limit})
	if err != nil {
		return nil, err
	}
	notes := make([]FeedBacklog, len(page.Items))
	for i, kv := range page.Items {
		if notes[i], err = decodeFeedBacklog(kv); err != nil {
			return nil, err
		}
	}
	return notes, nil
}

// Remove removes a note, unless it was written again since it was read.
func (x FeedBacklogs) Remove(ctx context.Context, b FeedBacklog) error {
	row := b.put()
	_, err := x.c.commit(ctx, kvstore.Transaction{If: kvstore.Unchanged(row.Key, b.Revision, row.Value), Then: []kvstore.Op{{Key: row.Key, Delete: true}}})
	return err
}
