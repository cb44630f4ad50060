package queueapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/recovery/journal"
)

// The delete of a queue or of dead letters takes effect at once, but succeeds only when the bucket has recorded it.

// isDoneOrAbsent reports whether a caller would take the result of a delete for a success. "Not found" is the
// answer to a repetition.
func isDoneOrAbsent(err error) bool { return err == nil || errors.Is(err, meta.ErrNotFound) }

// AwaitQueueDelete fails unless the bucket has recorded that a queue and its dead letters no longer exist.
func (c Service) AwaitQueueDelete(ctx context.Context, q queue.Ref) error {
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	err := errors.Join(
		c.broker.SecureDeleted(ctx, meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group)),
		c.archiveStream(ctx, q, catalog.StreamRow{Name: q.Stream, Incarnation: q.Incarnation, Shards: q.Shards}))
	if err != nil {
		return api.Unrecorded(q.String() + " is deleted")
	}
	return nil
}

// awaitDiscard fails unless the bucket has recorded which dead letters a queue has discarded.
func (c *state) awaitDiscard(ctx context.Context, q queue.Ref) error {
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	row, err := c.catalog.Stream(ctx, meta.DeadLetterStream(q.Stream, q.Incarnation, q.Group))
	if api.IsGone(err) {
		return nil
	}
	if err == nil {
		err = c.archiveStream(ctx, q, row)
	}
	if err != nil {
		return api.Unrecorded("the dead letters of " + q.String() + " are discarded")
	}
	return nil
}

// archiveStream archives a queue's stream or its internal stream. Hibernating shards have nothing to upload.
func (c *state) archiveStream(ctx context.Context, q queue.Ref, stream catalog.StreamRow) error {
	rows, err := c.catalog.Shards().Of(ctx, stream)
	if err == nil {
		var served []meta.ShardID
		for _, row := range rows {
			if row.State == catalog.ShardServed {
				served = append(served, row.ID)
			}
		}
		err = c.queues.RequireArchived(ctx, q, served...)
	}
	if api.IsGone(err) { // The delete of the stream waits for the bucket itself.
		return nil
	}
	return err
}
