package api

import (
	"context"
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

func (a announcements) isSilent(id meta.BrokerID) bool {
	_, silent := a.silent.Get(id)
	return silent
}

// AnnounceDelete waits until the registered brokers have applied the tombstone of a name, if it has one. Their watches
// of the catalog lag, and until then they would serve the deleted stream. Call it before answering a delete.
func (c *Core) AnnounceDelete(ctx context.Context, n meta.StreamName) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceWait)
	defer cancel()
	c.announce(ctx, n, c.announced.isSilent)
}

// AnnounceSuccessor is [Core.AnnounceDelete] for a creation. The earlier stream may have expired, or its delete may
// still be running. A client is about to use the name again, so it leaves no broker out. If one refuses the call,
// that broker gets the rest of announceWait to see the delete in the catalog.
func (c *Core) AnnounceSuccessor(ctx context.Context, n meta.StreamName) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), announceWait)
	defer cancel()
	if !c.announce(ctx, n, func(meta.BrokerID) bool { return false }) {
		<-ctx.Done()
	}
}

// announce reports whether the name has no tombstone, or every broker has applied it.
func (c *Core) announce(ctx context.Context, n meta.StreamName, skip func(meta.BrokerID) bool) bool {
	t, err := c.Catalog.Tombstones().Get(catalog.Recent(ctx), n) // The caller has just read or written it.
	if err != nil {
		return false
	}
	if _, done := c.announced.done.Get(t); done || t.Through == 0 {
		return true
	}
	brokers := c.Broker.Registry().All()
	_, err = InParallel(len(brokers), func(i int) (struct{}, error) {
		if skip(brokers[i].ID) {
			return struct{}{}, ErrNotDelivered
		}
		return struct{}{}, c.announceTo(ctx, brokers[i].ID, n)
	})
	if err != nil { // That broker has failed, or runs a release without this call.
		c.Logger.Debug("a broker has not confirmed a delete", "stream", n.String(), "error", err)
		return false
	}
	c.announced.done.Put(t, struct{}{})
	return true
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
