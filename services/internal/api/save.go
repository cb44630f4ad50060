package api

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/recovery/journal"
)

// An operator's change waits until the bucket has it, so that a restore does not undo it. If that takes more
// than a few seconds, the call succeeds all the same, and the change follows in the background.

// Save writes the change of a successful operation to the journal. If that fails, it sets unsaved, which may be nil.
func (c *Core) Save(ctx context.Context, err *error, unsaved *bool) {
	if *err == nil && !c.Broker.Journal().Save(ctx) && unsaved != nil {
		*unsaved = true
	}
}

// SaveShards archives what shards have committed. This broker must lead those of internal streams.
func (c *Core) SaveShards(ctx context.Context, ids ...meta.ShardID) {
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	_, _ = InParallel(len(ids), func(i int) (struct{}, error) { // No call returns an error.
		id := ids[i]
		if row, err := c.Catalog.Shard(ctx, id); err != nil || row.State == catalog.ShardServed { // Others stay asleep.
			// Released brokers have this call only for queues. They need a valid name, which they do not use.
			c.Leaders.Archive(ctx, queue.Ref{Stream: id.Stream, Incarnation: id.Incarnation, Group: "any"}, id)
		}
		return struct{}{}, nil
	})
}

// SaveLedShard archives what a shard that this broker leads has committed, and reports whether the bucket has that in time.
func (c *Core) SaveLedShard(ctx context.Context, id meta.ShardID) bool {
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	return c.Broker.Archive(ctx, id) == nil
}

// SaveOccasional is SaveShards for a change that an application may also make all the time.
func (c *Core) SaveOccasional(ctx context.Context, ids ...meta.ShardID) {
	c.SaveShards(ctx, slices.DeleteFunc(ids, func(id meta.ShardID) bool { return !c.IsOccasional(id) })...)
}

// ServedShards returns the shards of a stream that may have unarchived entries, or none if the catalog does not answer.
func (c *Core) ServedShards(ctx context.Context, stream catalog.StreamRow) (ids []meta.ShardID) {
	rows, _ := c.Catalog.Shards().Of(ctx, stream)
	for _, row := range rows {
		if row.State == catalog.ShardServed {
			ids = append(ids, row.ID)
		}
	}
	return ids
}

// IsOccasional counts a change of a shard or a group, and reports whether such changes are rare enough to wait for the bucket.
func (c *Core) IsOccasional(key any) bool { return c.series.add(key, 1) }

// saveCreation writes a new stream to the journal, unless streams are being created in bulk.
func (c *Core) saveCreation(ctx context.Context, namespace string) {
	if c.series.add(namespace, 1) && !c.Broker.Journal().Save(ctx) {
		c.series.add(namespace, shortSeries) // An outage delays only one of a series.
	}
}

// A series of calls ends with a pause of seriesPause, and only its first shortSeries calls wait for the bucket.
const seriesPause, shortSeries = 10 * time.Second, 10

// series tells an operator's occasional calls from the same calls of a busy application.
type series struct {
	mu            sync.Mutex
	turned        time.Time
	recent, older map[any]seriesOf // A key is forgotten after two turns without a call.
}

type seriesOf struct {
	last  time.Time
	calls int
}

// add counts calls on a namespace, a shard or a group, and reports whether their series is still short.
func (s *series) add(key any, calls int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.turned) >= seriesPause {
		s.turned, s.recent, s.older = now, map[any]seriesOf{}, s.recent
	}
	if before := cmp.Or(s.recent[key], s.older[key]); now.Sub(before.last) < seriesPause {
		calls += before.calls
	}
	s.recent[key] = seriesOf{now, calls}
	return calls <= shortSeries
}
