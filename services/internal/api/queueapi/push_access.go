package queueapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/queue"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file guards the operations that need only the verb "consume", unless they would change a push.

func (c *state) authorizePush(ctx context.Context, by api.Caller, stream meta.StreamName) error {
	return c.core.Authorize(ctx, by, access.Action{Verb: access.Manage, Namespace: stream.Namespace, Stream: stream.Name})
}

// AuthorizeQueueDelete guards the delete of a queue, which removes its push.
func (c Service) AuthorizeQueueDelete(ctx context.Context, by api.Caller, q queue.Ref) error {
	return c.authorizePushIf(ctx, by, q, func(s QueueShard) bool { return s.Push.URL != "" })
}

// authorizeResume guards the end of a pause, which may be that of a restore.
func (c *state) authorizeResume(ctx context.Context, by api.Caller, q queue.Ref) error {
	return c.authorizePushIf(ctx, by, q, func(s QueueShard) bool { return s.PausedByRestore })
}

func (c *state) authorizePushIf(ctx context.Context, by api.Caller, q queue.Ref, guarded func(QueueShard) bool) error {
	found, err := c.queues.AnyShard(ctx, q, guarded)
	if found {
		return c.authorizePush(ctx, by, q.Stream)
	}
	return err
}

// AuthorizeForget guards the removal of a position, which removes a queue's push from that shard.
func (c Service) AuthorizeForget(ctx context.Context, by api.Caller, id meta.ShardID, group string) error {
	stored, err := c.broker.Positions(ctx, id, group)
	if len(stored.Groups) > 0 && stored.Groups[0].Queue != nil && stored.Groups[0].Queue.Settings.Options.Push.URL != "" {
		return c.authorizePush(ctx, by, id.Stream)
	}
	return err
}
