package queueapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// QueueBehind is [queue.Service.QueueBehind].
func (c Service) QueueBehind(ctx context.Context, stream *catalog.StreamRow, ends []meta.Offset) (string, error) {
	return c.queues.QueueBehind(ctx, queue.Ref{Stream: stream.Name, Incarnation: stream.Incarnation, Shards: stream.Shards}, ends)
}
