package queueapi

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file guards the operations that need more rights if their object is a queue or has a push. A change of a
// queue needs the verb "consume" itself, and a change of a push also needs "manage".

func (c *state) authorizePush(ctx context.Context, by api.Caller, stream meta.StreamName) error {
	return c.core.Authorize(ctx, by, access.Action{Verb: access.Manage, Namespace: stream.Namespace, Stream: stream.Name})
}

// AuthorizeQueueDelete guards the delete of a queue, which removes its dead letters and its push.
func (c Service) AuthorizeQueueDelete(ctx context.Context, by api.Caller, q queue.Ref) error {
	if err := c.core.AuthorizeQueue(ctx, by, q.Stream, q.Group); err != nil {
		return err
	}
	if err := c.core.AuthorizeGroupOwner(ctx, by, q.Stream, q.Group); err != nil {
		return err
	}
	return c.authorizePushIf(ctx, by, q, func(s QueueShard) bool { return s.Push.URL != "" })
}

// configureAsConsumer lets a caller who does not own a queue create it, or repeat the settings that it has.
func (s Queues) configureAsConsumer(ctx context.Context, by api.Caller, q queue.Ref, settings QueueSettings) (QueueSettings, error) {
	held, err := s.ensure(ctx, q, settings, false)
	if _, differs := errors.AsType[*queue.SettingsDiffer](err); differs {
		noteQueue(ctx, q)
		return held, cmp.Or(s.core.AuthorizeGroupOwner(ctx, by, q.Stream, q.Group), err)
	}
	return held, err
}

// authorizeJob guards the cancellation and the retry of a job. Besides the queue's owners, they are open to those who
// may append to the job's stream, so that an application can withdraw the jobs that it has submitted.
func (c *state) authorizeJob(ctx context.Context, by api.Caller, q queue.Ref, action JobAction, source meta.StreamName) error {
	if action == LookUpJob {
		return nil
	}
	may, err := c.core.Authority.Rights(ctx, by.Principal)
	if err != nil {
		return err
	}
	if may(access.Action{Verb: access.Append, Namespace: source.Namespace, Stream: source.Name}) {
		return nil
	}
	return c.core.AuthorizeGroupOwner(ctx, by, q.Stream, q.Group)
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

// AuthorizeReset guards a commit that rewinds or forgets a position. A shard refuses every other commit to a queue.
// Forgetting the position of a queue removes the queue and its push from that shard.
func (c Service) AuthorizeReset(ctx context.Context, by api.Caller, id meta.ShardID, group string, forget bool) error {
	stored, err := c.broker.Positions(ctx, id, group)
	if err != nil {
		return err
	}
	if len(stored.Groups) == 0 || stored.Groups[0].Queue == nil {
		return nil
	}
	if err := c.core.AuthorizeQueue(ctx, by, id.Stream, group); err != nil {
		return err
	}
	if forget && stored.Groups[0].Queue.Settings.Options.Push.URL != "" {
		return c.authorizePush(ctx, by, id.Stream)
	}
	return nil
}
