package streamcache

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
)

// catalogWait is how long [Cache.GetHeld] waits for the catalog.
const catalogWait = time.Second

// GetHeld is [Cache.Get] that works without the catalog if this broker holds a shard of the stream.
// The stream then has the settings that were read last, and may have been deleted. It is therefore only for
// operations that a majority of the shard's replicas takes part in.
func (c *Cache) GetHeld(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation) (Stream, error) {
	if cached := c.cached(name, incarnation); cached != nil {
		return *cached, nil
	}
	held, ok := c.held(name)
	if !ok || incarnation != 0 && incarnation != held.Incarnation {
		return c.Get(ctx, name, incarnation)
	}
	// During an outage, one caller in every few seconds tries the catalog.
	if until := c.outage.Load(); until != nil && (time.Now().Before(*until) || !c.outage.CompareAndSwap(until, new(time.Now().Add(rowTTL)))) {
		return held, nil
	}
	bounded, cancel := context.WithTimeout(ctx, catalogWait)
	defer cancel()
	s, err := c.Get(bounded, name, incarnation)
	if ctx.Err() != nil || !errors.Is(err, meta.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
		return s, err
	}
	c.outage.Store(new(time.Now().Add(rowTTL)))
	return held, nil
}

func (c *Cache) held(name meta.StreamName) (s Stream, ok bool) {
	if c.opts.Held != nil {
		s, ok = c.opts.Held(name)
	}
	s.slots = slotsOf(name)
	s.growths = c.sum(s.slots)
	return s, ok
}
