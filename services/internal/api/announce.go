package api

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/cluster/membership"
)

const (
	// announceWait bounds the wait for a broker that does not answer. It learns of the delete from the catalog.
	announceWait = 2 * time.Second
	// skipSilent is for how long such a broker is left out, so that it does not delay each of many deletes.
	skipSilent = 5 * time.Second
	// announceAttempts allows for a connection that has broken while it was idle.
	announceAttempts = 2
)

// DeleteForwarder applies a delete on another broker; see [CallBroker].
type DeleteForwarder interface {
	ApplyDelete(context.Context, meta.StreamName) error
}

// announcements is what [Core.AnnounceDelete] remembers.
type announcements struct {
	done   *ttlcache.Cache[meta.Tombstone, struct{}]
	silent *ttlcache.Cache[meta.BrokerID, struct{}]
}

func newAnnouncements() announcements {
	return announcements{
		done:   ttlcache.New[meta.Tombstone, struct{}](time.Minute, 1000),
		silent: ttlcache.New[meta.BrokerID, struct{}](skipSilent, 1000),
	}
}

// AnnounceDelete waits until the registered brokers have applied the tombstone of a name, if it has one. Their watches
// of the catalog lag, and until then they would serve the deleted stream. Call it before answering a delete.
func (c *Core) AnnounceDelete(ctx context.Context, n meta.StreamName) {
	c.announce(ctx, n)
}

// AnnounceSuccessor is [Core.AnnounceDelete] for a creation, also for one that finds the stream. The earlier stream may
// have expired, or its delete may still be running.
//
// One broker that has not confirmed gets no quorum for the deleted stream, but several may be one. After a lease, they
// have seen the delete in the catalog, or have stopped leading because they cannot reach it.
func (c *Core) AnnounceSuccessor(ctx context.Context, n meta.StreamName) {
	leaseEnds := time.Now().Add(c.Broker.Registry().Lease() + membership.RenewInterval)
	t, unconfirmed := c.announce(ctx, n)
	if unconfirmed <= 1 {
		return
	}
	if job.Sleep(ctx, time.Until(leaseEnds)) {
		c.announced.done.Put(t, struct{}{})
	}
}

// announce returns the tombstone of a name, and the number of brokers that may not have applied it.
func (c *Core) announce(ctx context.Context, n meta.StreamName) (t meta.Tombstone, unconfirmed int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceWait)
	defer cancel()
	brokers := c.Broker.Registry().All()
	t, err := c.Catalog.Tombstones().Get(catalog.Recent(ctx), n) // The caller has just read or written it.
	if err != nil {
		return meta.Tombstone{}, len(brokers)
	}
	if _, done := c.announced.done.Get(t); done || t.Through == 0 {
		return t, 0
	}
	var failed atomic.Int64
	_, err = InParallel(len(brokers), func(i int) (struct{}, error) {
		err := c.announceTo(ctx, brokers[i].ID, n)
		if err != nil {
			failed.Add(1)
		}
		return struct{}{}, err
	})
	if err != nil { // That broker has failed, or runs a release without this call.
		c.Logger.Debug("a broker has not confirmed a delete", "stream", n.String(), "error", err)
		return t, int(failed.Load())
	}
	c.announced.done.Put(t, struct{}{})
	return t, 0
}

func (c *Core) announceTo(ctx context.Context, id meta.BrokerID, n meta.StreamName) (err error) {
	if id == c.Self().Broker {
		return c.Broker.ApplyDelete(ctx, n)
	}
	if _, silent := c.announced.silent.Get(id); silent {
		return ErrNotDelivered
	}
	hop := c.HopTo(c.BrokerCaller(), id)
	for range announceAttempts {
		_, err = CallBroker(c, hop, func(to DeleteForwarder) (struct{}, error) { return struct{}{}, to.ApplyDelete(ctx, n) })
		if err == nil {
			return nil
		}
	}
	if ctx.Err() != nil {
		c.announced.silent.Put(id, struct{}{})
	}
	return err
}
