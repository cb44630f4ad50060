package queueapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file connects the queues to the hold on retention and expiry.

// AdoptQueues is that of [broker.Holders].
func (c Service) AdoptQueues(ctx context.Context, stream queue.Ref, id meta.ShardID, internal []meta.StreamName) error {
	return c.queues.Adopt(ctx, stream, id, internal)
}

// HoldingQueue is that of [broker.Holders].
func (c Service) HoldingQueue(ctx context.Context, stream queue.Ref) (string, error) {
	return c.queues.Holder(ctx, stream)
}

// KeepsJobs is that of [broker.Holders].
func (c Service) KeepsJobs(ctx context.Context, stream queue.Ref) (bool, error) {
	return c.queues.KeepsJobs(ctx, stream)
}

func (h *queueHost) Queues(ctx context.Context, id meta.ShardID) (names []string, _ error) {
	stored, err := h.broker.Positions(ctx, id, "")
	for i := range stored.Groups {
		if p := &stored.Groups[i]; p.Queue != nil {
			names = append(names, p.Group)
		}
	}
	return names, err
}

// holdsOf describes what a queue keeps beyond its time. A failure must not hide the queue's other figures.
func (c *state) holdsOf(ctx context.Context, q queue.Ref) (texts []string) {
	st, err := c.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation)
	if err != nil {
		return nil
	}
	for _, hold := range c.broker.StreamHolds(ctx, &st) {
		if hold.Holder == (catalog.Holder{Queue: q.Group}) {
			texts = append(texts, hold.String())
		}
	}
	return texts
}

// checkExpireJobs refuses the setting while a broker of an earlier release may have to read it.
func (c *state) checkExpireJobs(ctx context.Context, settings QueueSettings) error {
	if settings.ExpireJobs != QueueOn {
		return nil
	}
	return c.catalog.Require(ctx, catalog.FeatureSafeDefaults, "a queue whose jobs expire")
}
