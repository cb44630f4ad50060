package catalog

import (
	"context"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// This file keeps the record of a purge for as long as a feed, or a snapshot of one, may have copies of the purged
// stream. Queues need it to skip those copies. The journal lacks these rows, so a restore only makes the wait begin again.

const dirFeedPurges = "feed-purges/"

// FeedPurges says which purges of a namespace its feeds no longer need.
type FeedPurges struct {
	// The purges up to the revision Pending happened before the time PendingAt.
	Pending   meta.Revision `json:"pending"`
	PendingAt meta.Micros   `json:"pending_at"`
	// Since the revision ClearedAt, no feed and no dead letter has had a copy for the purges up to Cleared.
	Cleared   meta.Revision `json:"cleared"`
	ClearedAt meta.Revision `json:"cleared_at"`

	Revision meta.Revision `json:"-"` // Of the row, or 0 if there is none.
}

func decodeFeedPurges(kv kvstore.KeyValue) (FeedPurges, error) {
	w, err := decode(kv, feedSourceLevel, func(w *recoveryWire[FeedPurges]) uint16 { return w.Level })
	w.Row.Revision = kv.Mod
	return w.Row, err
}

func (p FeedPurges) put(namespace string) kvstore.Op {
	return kvstore.Op{Key: dirFeedPurges + namespace, Value: encode(recoveryWire[FeedPurges]{feedSourceLevel, p})}
}

// Purges returns the rows of all namespaces that have one.
func (x Feeds) Purges(ctx context.Context) (map[string]FeedPurges, error) {
	items, _, err := readAll(ctx, x.c.kv, dirFeedPurges)
	if err != nil {
		return nil, err
	}
	rows := map[string]FeedPurges{}
	for _, kv := range items {
		if rows[strings.TrimPrefix(kv.Key, dirFeedPurges)], err = decodeFeedPurges(kv); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// SetPurges stores the row of a namespace, or removes it if only its revision is set. It does nothing if the row
// has changed since that revision.
func (x Feeds) SetPurges(ctx context.Context, namespace string, row FeedPurges) error {
	op := row.put(namespace)
	kv, _, _, err := x.c.kv.Get(ctx, op.Key)
	if err != nil || kv.Mod != row.Revision {
		return err
	}
	if row == (FeedPurges{Revision: row.Revision}) {
		op = kvstore.Op{Key: op.Key, Delete: true}
	}
	_, err = x.c.commit(ctx, kvstore.Transaction{If: kvstore.Unchanged(op.Key, kv.Mod, kv.Value), Then: []kvstore.Op{op}})
	return err
}

// keepPurgesFor returns the part of a transaction that deletes one stream and undeletes another, either of which may be
// zero. A deleted feed lives on in snapshots, so its namespaces need a row. An undeleted one brings old copies back,
// so their rows begin again.
func (x Feeds) keepPurgesFor(ctx context.Context, deleted, undeleted StreamRow) (t kvstore.Transaction, _ error) {
	reset := undeleted.SourceNamespaces()
	for _, namespace := range reset {
		t.Then = append(t.Then, FeedPurges{}.put(namespace))
	}
	for _, namespace := range deleted.SourceNamespaces() {
		if slices.Contains(reset, namespace) {
			continue
		}
		op := FeedPurges{}.put(namespace)
		kv, found, _, err := x.c.kv.Get(ctx, op.Key)
		if err != nil {
			return t, err
		}
		t.If = append(t.If, kvstore.Unchanged(op.Key, kv.Mod, kv.Value)...)
		if !found {
			t.Then = append(t.Then, op)
		}
	}
	return t, nil
}

// SourceNamespaces returns the namespaces whose records a feed may hold, and nothing for another stream.
func (r StreamRow) SourceNamespaces() []string {
	if !r.Config.IsFeed() {
		return nil
	}
	return append(slices.Clone(r.Config.Feed.Origins), r.Name.Namespace)
}

// OriginsIn returns [FeedConfig.Origins] for a copy of the stream in a namespace.
func (r StreamRow) OriginsIn(namespace string) FeedOrigins {
	return slices.DeleteFunc(r.SourceNamespaces(), func(n string) bool { return n == namespace })
}

// copiesGone returns a function that gives the revision from which the record of a purge is needed only for earlier
// snapshots. That function returns false while feeds need the record.
func (x Feeds) copiesGone(ctx context.Context) (func(record kvstore.KeyValue) (meta.Revision, bool), error) {
	// The feeds are read first, because the deletion or undeletion of one writes a row.
	feeds, err := x.List(ctx, "")
	if err != nil {
		return nil, err
	}
	rows, err := x.Purges(ctx)
	if err != nil {
		return nil, err
	}
	for _, feed := range feeds {
		for _, namespace := range feed.SourceNamespaces() {
			if _, found := rows[namespace]; !found {
				rows[namespace] = FeedPurges{}
			}
		}
	}
	return func(record kvstore.KeyValue) (meta.Revision, bool) {
		row, hasFeeds := rows[scopeOf(record.Key, dirPurged).Namespace]
		if !hasFeeds {
			return record.Mod, true
		}
		return row.ClearedAt, record.Mod <= row.Cleared
	}, nil
}
