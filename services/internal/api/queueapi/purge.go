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
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file applies the purge of a source to the queues of its feeds.

const (
	// announceWait is how long a purge waits for the other brokers, beyond the lease of one that has failed.
	announceWait = 15 * time.Second
	// One attempt to tell them may take announceAttempt, and is followed by announcePause.
	announceAttempt, announcePause = 2 * time.Second, 250 * time.Millisecond
	// eraseWait is how long a purge waits for the erasure of dead letters.
	eraseWait = 10 * time.Second
)

// PurgeCopies hides the copies of sources whose purge the catalog has from all readers, and erases their dead letters
// in some feeds. It reports false if the erasure goes on in the background.
func (c Service) PurgeCopies(ctx context.Context, purged []meta.Tombstone, feeds []catalog.StreamRow) (erased bool, _ error) {
	if err := c.announce(ctx, purged); err != nil {
		return false, err
	}
	wait := eraseWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	_, err := api.InParallel(len(feeds), func(i int) (struct{}, error) {
		return struct{}{}, c.eachQueue(ctx, &feeds[i], func(q queue.Ref) error {
			if _, err := c.queues.EraseLetters(ctx, q); err != nil {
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
	return err == nil, nil
}

// announce tells all registered brokers of purges. Any other learns of them when it reaches the catalog again.
func (c *state) announce(ctx context.Context, purged []meta.Tombstone) error {
	c.broker.Purges().Add(purged...)
	ctx, cancel := context.WithTimeout(ctx, c.broker.Registry().CutOffWithin()+announceWait)
	defer cancel()
	if err := c.broker.Registry().Refresh(ctx); err != nil { // A broker may just have registered again.
		return meta.Errorf(meta.ErrUnavailable, "the purge is recorded, but the other brokers have not been told: repeat the purge: %v", err)
	}
	brokers := c.broker.Registry().All()
	_, err := api.InParallel(len(brokers), func(i int) (struct{}, error) {
		return struct{}{}, c.announceTo(ctx, brokers[i].ID, purged)
	})
	return err
}

// announceTo tries until a broker has answered or is no longer registered, or ctx ends.
//
// If either broker is demoted for its network, both stay registered, and no answer may come for as long as the fault
// lasts. The other then gets the time of a lease, in which it sees the purge in the catalog or loses its registration.
// That assumes that the watch of a broker that renews its lease lags by less than a lease.
func (c *state) announceTo(ctx context.Context, id meta.BrokerID, purged []meta.Tombstone) error {
	if id == c.core.Self().Broker {
		return nil
	}
	leaseEnds := time.Now().Add(c.broker.Registry().CutOffWithin())
	for {
		attempt, cancel := context.WithTimeout(ctx, announceAttempt)
		hop := c.core.HopTo(c.core.BrokerCaller(), id)
		_, err := api.CallBroker(c.core, hop, func(to Forwarder) (struct{}, error) { return struct{}{}, to.AnnouncePurges(attempt, purged) })
		cancel()
		if err == nil {
			return nil
		}
		row, registered := c.broker.Registry().Find(id)
		if !registered {
			return nil
		}
		separated := c.broker.Fitness().Of(row).HasNetworkFault() || c.broker.Fitness().Own().HasNetworkFault()
		if separated && time.Now().After(leaseEnds) {
			return nil
		}
		if c.core.Pause(ctx, announcePause) != nil {
			return meta.Errorf(meta.ErrUnavailable, "the purge is recorded, but broker %s has not confirmed that it hides the copies in feeds: "+
				"repeat the purge, and see `varve cluster status`: %v", id, err)
		}
	}
}

// AnnouncePurges takes the purges of another broker.
func (s Queues) AnnouncePurges(ctx context.Context, by api.Caller, purged []meta.Tombstone) error {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return err
	}
	s.broker.Purges().Add(purged...)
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
