package queueapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/queue"
)

// This file applies the purge of a source to the queues of its feeds.

// A purge waits this long for the other brokers, and then for the erasure of dead letters.
const announceWait, eraseWait = 3 * time.Second, 10 * time.Second

// PurgeCopies makes the queues of some feeds skip the copies of sources whose purge the catalog has, and erases their
// dead letters. It reports false if the erasure goes on in the background.
func (c Service) PurgeCopies(ctx context.Context, purged []meta.Tombstone, feeds []catalog.StreamRow) (erased bool) {
	c.announce(ctx, purged)
	wait := eraseWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	_, err := api.InParallel(len(feeds), func(i int) (struct{}, error) {
		return struct{}{}, c.eachQueue(ctx, &feeds[i], func(q queue.Ref) error {
			if _, err := c.eraseLetters(ctx, q); err != nil {
				return err
			}
			redriven, err := c.queues.HasPurgedRedriven(ctx, q)
			if redriven {
				return errors.New("a redriven job stays until the queue reaches it")
			}
			return err
		})
	})
	if err != nil {
		c.core.Logger.Warn("the dead letters of a purged stream are hidden, and are erased later", "error", err)
		job.Notify(c.eraser.wake)
	}
	return err == nil
}

// announce tells all brokers of purges. One that does not answer learns of them from its watch of the catalog.
func (c *state) announce(ctx context.Context, purged []meta.Tombstone) {
	c.purges.Announce(purged...)
	ctx, cancel := context.WithTimeout(ctx, announceWait)
	defer cancel()
	brokers := c.broker.Registry().All()
	_, _ = api.InParallel(len(brokers), func(i int) (struct{}, error) {
		if brokers[i].ID == c.core.Self().Broker {
			return struct{}{}, nil
		}
		hop := c.core.HopTo(c.core.BrokerCaller(), brokers[i].ID)
		return api.CallBroker(c.core, hop, func(to Forwarder) (struct{}, error) { return struct{}{}, to.AnnouncePurges(ctx, purged) })
	})
}

// AnnouncePurges takes the purges of another broker.
func (s Queues) AnnouncePurges(ctx context.Context, by api.Caller, purged []meta.Tombstone) error {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return err
	}
	s.purges.Announce(purged...)
	return nil
}

// eachQueue visits the queues of a stream, and goes on after an error. It wakes no shard.
func (c *state) eachQueue(ctx context.Context, row *catalog.StreamRow, visit func(queue.Ref) error) error {
	groups, err := c.opts.ListQueues(ctx, row.Name, row.Incarnation)
	if api.IsGone(err) {
		return nil
	}
	for _, group := range groups {
		q := queue.Ref{Stream: row.Name, Incarnation: row.Incarnation, Shards: row.Shards, Group: group}
		if failure := visit(q); failure != nil && !api.IsGone(failure) {
			err = errors.Join(err, fmt.Errorf("%s: %w", q, failure))
		}
	}
	return err
}

// eraseLetters is [queue.Service.EraseLetters], which needs a feature.
func (c *state) eraseLetters(ctx context.Context, q queue.Ref) (found bool, _ error) {
	if c.catalog.Enabled(catalog.FeatureFeedSources) {
		return c.queues.EraseLetters(ctx, q)
	}
	end, err := c.queues.LettersEnd(ctx, q)
	if end == 0 {
		return false, err
	}
	return false, &catalog.NotFinalized{Feature: catalog.FeatureFeedSources, Operation: "erasing dead letters"}
}
