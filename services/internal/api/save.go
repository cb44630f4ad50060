package api

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/queue"
	"github.com/varve-io/varve/services/internal/recovery/journal"
)

// An operator's change waits until the bucket has it, so that a restore does not undo it. If that takes more
// than a few seconds, the call succeeds all the same, and the change follows in the background.

// save writes the change of a successful operation to the journal. If that fails, it sets unsaved, which may be nil.
func (c *core) save(ctx context.Context, err *error, unsaved *bool) {
	if *err == nil && !c.broker.Journal().Save(ctx) && unsaved != nil {
		*unsaved = true
	}
}

// saveShards archives what shards have committed. This broker must lead those of internal streams.
func (c *core) saveShards(ctx context.Context, ids ...meta.ShardID) {
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	_, _ = inParallel(len(ids), func(i int) (struct{}, error) { // No call returns an error.
		id := ids[i]
		if row, err := c.catalog.Shard(ctx, id); err != nil || row.State == catalog.ShardServed { // Others stay asleep.
			// Released brokers have this call only for queues. They need a valid name, which they do not use.
			c.queues.Archive(ctx, queue.Ref{Stream: id.Stream, Incarnation: id.Incarnation, Group: "any"}, id)
		}
		return struct{}{}, nil
	})
}

// saveOccasional is saveShards for a change that an application may also make all the time.
func (c *core) saveOccasional(ctx context.Context, ids ...meta.ShardID) {
	c.saveShards(ctx, slices.DeleteFunc(ids, func(id meta.ShardID) bool { return !c.series.add(id, 1) })...)
}

// saveQueue archives a queue's internal stream and, with source, the shards that it reads.
func (c *core) saveQueue(ctx context.Context, q queue.Ref, source bool) {
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	var ids []meta.ShardID
	if row, err := c.catalog.Stream(ctx, meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group)); err == nil {
		ids = c.servedShards(ctx, row)
	}
	if source {
		ids = append(ids, c.servedShards(ctx, catalog.StreamRow{Name: q.Stream, Incarnation: q.Incarnation, Shards: q.Shards})...)
	}
	c.queues.Archive(ctx, q, ids...)
}

// servedShards returns the shards of a stream that may have unarchived entries, or none if the catalog does not answer.
func (c *core) servedShards(ctx context.Context, stream catalog.StreamRow) (ids []meta.ShardID) {
	rows, _ := c.catalog.Shards(ctx, stream)
	for _, row := range rows {
		if row.State == catalog.ShardServed {
			ids = append(ids, row.ID)
		}
	}
	return ids
}

// savePositions archives the shards in which positions were stored or removed.
func (c *core) savePositions(ctx context.Context, positions []ClassicPosition) {
	var ids []meta.ShardID
	for _, at := range positions {
		if at.Err == nil {
			ids = append(ids, at.id)
		}
	}
	c.saveShards(ctx, ids...)
}

// saveCreation writes a new stream to the journal, unless streams are being created in bulk.
func (c *core) saveCreation(ctx context.Context, namespace string) {
	if c.series.add(namespace, 1) && !c.broker.Journal().Save(ctx) {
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
