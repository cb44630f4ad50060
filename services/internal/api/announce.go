package api

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
)

const (
	// announceWait bounds the wait for a broker that does not answer. It learns of the delete from the catalog.
	announceWait = 2 * time.Second
	// skipSilent is for how long deletes leave such a broker out, so that it does not delay each of many.
	skipSilent = 5 * time.Second
	// announceAttempts allows for a connection that has broken while it was idle.
	announceAttempts = 2
)

// DeleteForwarder applies a delete on another broker; see [CallBroker].
type DeleteForwarder interface {
	ApplyDelete(context.Context, meta.StreamName) error
}

// announcements is what [Core.AnnounceDelete] and [Core.AnnounceSuccessor] remember.
type announcements struct {
	done   *ttlcache.Cache[meta.Tombstone, struct{}]
	silent *ttlcache.Cache[meta.BrokerID, struct{}]
	ages   *revisionAges
}

func newAnnouncements() announcements {
	return announcements{
		done:   ttlcache.New[meta.Tombstone, struct{}](time.Minute, 1000),
		silent: ttlcache.New[meta.BrokerID, struct{}](skipSilent, 1000),
		ages:   new(revisionAges),
	}
}

func (a announcements) isSilent(id meta.BrokerID) bool {
	_, silent := a.silent.Get(id)
	return silent
}

// AnnounceDelete waits until the registered brokers have applied the tombstone of a name, if it has one. Their watches
// of the catalog lag, and until then they would serve the deleted stream. Call it before answering a delete.
func (c *Core) AnnounceDelete(ctx context.Context, n meta.StreamName) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceWait)
	defer cancel()
	t, err := c.Catalog.Tombstones().Get(catalog.Recent(ctx), n) // The caller has just read or written it.
	if err == nil && t.Through != 0 {
		c.announce(ctx, t, c.announced.isSilent)
	}
}

// AnnounceSuccessor is [Core.AnnounceDelete] for a creation, also for one that finds the stream. The earlier stream may
// have expired, or its delete may still be running. The name is about to be used, so it leaves no broker out.
//
// One broker that has not confirmed gets no quorum for the deleted stream, but several may be one. A lease after the
// delete, running brokers have seen it in the catalog, or have stopped leading because they cannot reach that.
func (c *Core) AnnounceSuccessor(ctx context.Context, n meta.StreamName) {
	age := c.Broker.Registry().CutOffWithin()
	asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceWait)
	defer cancel()
	t, written, read, err := c.Catalog.Tombstones().GetWithRevisions(catalog.Recent(asking), n)
	if err != nil { // The name may have been deleted a moment ago.
		_ = c.Pause(ctx, age)
		return
	}
	if t.Through == 0 {
		return
	}
	safe := c.announced.ages.reaches(written, read, age)
	if time.Until(safe) <= 0 {
		return
	}
	if unconfirmed := c.announce(asking, t, func(meta.BrokerID) bool { return false }); unconfirmed > 1 {
		_ = c.Pause(ctx, time.Until(safe)) // The stream exists in any case.
	}
}

// announce returns the number of brokers that have not confirmed a tombstone.
func (c *Core) announce(ctx context.Context, t meta.Tombstone, skip func(meta.BrokerID) bool) (unconfirmed int) {
	if _, done := c.announced.done.Get(t); done {
		return 0
	}
	brokers := c.Broker.Registry().All()
	var confirmed atomic.Int64
	_, err := InParallel(len(brokers), func(i int) (none struct{}, _ error) {
		if skip(brokers[i].ID) {
			return none, ErrNotDelivered
		}
		if err := c.announceTo(ctx, brokers[i].ID, t.Stream); err != nil {
			return none, err
		}
		confirmed.Add(1)
		return none, nil
	})
	if err != nil { // That broker has failed, or runs a release without this call.
		c.Logger.Debug("a broker has not confirmed a delete", "stream", t.Stream.String(), "error", err)
		return len(brokers) - int(confirmed.Load())
	}
	c.announced.done.Put(t, struct{}{})
	return 0
}

func (c *Core) announceTo(ctx context.Context, id meta.BrokerID, n meta.StreamName) (err error) {
	if id == c.Self().Broker {
		return c.Broker.ApplyDelete(ctx, n)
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
