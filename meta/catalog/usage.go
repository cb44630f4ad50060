package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta/kvstore"
)

// rowCounts keeps each namespace within its limits on rows, by counts that creations raise and recounts correct.
type rowCounts struct{ c *Catalog }

// This file counts the rows of a namespace, and keeps them within its quota.

// Usage is what a namespace has in the catalog. See [Quota] for the counts.
type Usage struct {
	Streams, Shards, Queues, Names uint64
	Bytes                          uint64 // About the size of the rows, without the copies for each replica.
}

// countedLimit is a limit on rows. While it is set, a key holds a number that is at least their
// count. Creations raise it, and deletions leave it alone, except as [rowCounts.release] says.
type countedLimit struct {
	noun, remedy string
	counterDir   string
	dirs         []string
	of           func(Usage) uint64
}

// in returns the limit that a quota sets, or 0.
func (l countedLimit) in(q Quota) uint64 {
	return l.of(Usage{Streams: q.Streams, Shards: q.Shards, Queues: q.Queues, Names: q.Names})
}

// prefixes returns those of the rows that count toward the limit.
func (l countedLimit) prefixes(namespace string) (prefixes []string) {
	if l.of(Usage{Streams: 1, Shards: 1, Names: 1}) > 0 {
		prefixes = append(prefixes, ownRows(namespace))
	}
	if l.of(Usage{Queues: 1, Names: 1}) > 0 {
		prefixes = append(prefixes, internalRows(namespace))
	}
	return prefixes
}

func countedLimits() []countedLimit {
	return []countedLimit{
		{"streams", "delete a stream", "stream-counts/", []string{dirStreams}, func(u Usage) uint64 { return u.Streams }},
		{"shards", "delete a stream", "shard-counts/", []string{dirShards}, func(u Usage) uint64 { return u.Shards }},
		{"queues", "delete a queue", "queue-counts/", []string{dirStreams}, func(u Usage) uint64 { return u.Queues }},
		{"names", "reuse a name, or wait until old deleted names are folded", "name-counts/", []string{dirStreams, dirTombstones}, func(u Usage) uint64 { return u.Names }},
	}
}

// forgetCounts returns the operations after which the rows of a namespace are counted again.
func forgetCounts(namespace string) (ops []kvstore.Op) {
	for _, l := range countedLimits() {
		ops = append(ops, kvstore.Op{Key: l.counterDir + namespace, Delete: true})
	}
	return ops
}

// forgetUnusedCounts is forgetCounts for a change of a quota. Creations do not raise a count while there is no limit.
func forgetUnusedCounts(namespace string, before, after Quota) (ops []kvstore.Op) {
	for _, l := range countedLimits() {
		if l.in(before) == 0 || l.in(after) == 0 {
			ops = append(ops, kvstore.Op{Key: l.counterDir + namespace, Delete: true})
		}
	}
	return ops
}

// countInline counts the rows for a limit, or starts a recount if they are many.
func (x rowCounts) countInline(ctx context.Context, namespace string, l countedLimit) (uint64, error) {
	u, err := rowCounter{kv: x.c.kv, inline: true}.count(ctx, l.dirs, l.prefixes(namespace)...)
	if errors.Is(err, errManyRows) {
		x.startRecount(namespace, func(recount) bool { return true })
		return 0, errCounting(namespace)
	}
	return l.of(u), err
}

// reserve returns what a transaction that adds rows needs to keep a namespace within its limits.
// Concurrent ones conflict on the counts, so the limits are exact.
func (x rowCounts) reserve(ctx context.Context, namespace string, added Usage) (t kvstore.Transaction, err error) {
	var q Quota
	if q, t.If, err = x.c.Quotas().read(ctx, namespace); err != nil {
		return t, err
	}
	for _, l := range countedLimits() {
		limit, n := l.in(q), l.of(added)
		if limit == 0 || n == 0 {
			continue
		}
		key, count := l.counterDir+namespace, limit
		counting := x.c.creations.recounts.get(namespace).running // It may end just after the count is read.
		kv, found, _, err := x.c.kv.Get(ctx, key)
		if err == nil && found {
			count, err = decodeNumber(kv)
		}
		if err != nil {
			return t, err
		}
		large := found && count > inlineRows
		if large {
			x.c.creations.recounts.noteCount(key, count, limit)
		}
		switch {
		case counting && (large || !found) && count+n > limit:
			err = errCounting(namespace)
		case large && count+n > limit:
			err = x.confirm(namespace, l, count)
		case large && !counting:
			x.recountEarly(namespace, l, count, limit)
		case count+n > limit:
			count, err = x.countInline(ctx, namespace, l)
		}
		if err != nil {
			return t, err
		}
		if count+n > limit {
			return t, &QuotaExceeded{namespace, fmt.Sprintf("%d %s", limit, l.noun), l.remedy}
		}
		t.If = append(t.If, kvstore.Unchanged(key, kv.Mod, kv.Value)...)
		t.Then = append(t.Then, kvstore.Op{Key: key, Value: encodeNumber(count + n)})
	}
	return t, nil
}

// reservation is the part of a stream's creation that concerns the limits of a namespace.
type reservation struct {
	kvstore.Transaction
	namespace string
	added     Usage
}

// raisesCounts reports whether the creation conflicts with all others of its namespace.
func (r *reservation) raisesCounts() bool { return r.added != Usage{} && len(r.Then) > 0 }

// reserveStream is reserve for the creation of a stream, which may replace another.
func (x rowCounts) reserveStream(ctx context.Context, want CreateStream, replaced StreamRow, newName bool) (r reservation, err error) {
	if want.Owner != "" && want.Filling { // The undelete of its stream has been admitted, and must be able to finish.
		return reservation{Transaction: kvstore.Transaction{Then: forgetCounts(want.Owner)}}, nil
	}
	r = reservation{namespace: want.Name.Namespace, added: Usage{Streams: 1, Shards: uint64(want.Shards)}}
	if want.Owner != "" {
		r = reservation{namespace: want.Owner, added: Usage{Queues: 1}}
	}
	if replaced.Incarnation != 0 {
		r.added = Usage{Shards: r.added.Shards - min(r.added.Shards, uint64(replaced.Shards))}
	} else if newName {
		r.added.Names = 1
	}
	r.Transaction, err = x.reserve(ctx, r.namespace, r.added)
	if _, exceeded := errors.AsType[*QuotaExceeded](err); exceeded && replaced.Incarnation == 0 {
		switch _, exists, _, err := x.c.kv.Get(ctx, streamKey(want.Name)); {
		case err != nil:
			return r, err
		case exists: // This very name took the last place in the meantime.
			return r, errRaced
		}
	}
	return r, err
}

// commitReserved is [Catalog.commit] for the creation of a stream.
func (x rowCounts) commitReserved(ctx context.Context, r reservation, t kvstore.Transaction, journaled bool) (kvstore.Result, error) {
	if journaled {
		t = withPending(t)
	}
	if r.raisesCounts() {
		return x.commitCounted(ctx, r.namespace, r.added, t)
	}
	return x.c.commit(ctx, kvstore.Transaction{If: slices.Concat(t.If, r.If), Then: slices.Concat(t.Then, r.Then)})
}
