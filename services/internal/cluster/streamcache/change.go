package streamcache

import (
	"context"

	"github.com/varve-io/varve/meta/catalog"
)

// signal wakes those who wait for the next change of a counter of growth.
type signal struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func (c *Cache) outdate(slot uint32) {
	c.growths[slot].Add(1)
	if s := c.signals[slot].Swap(nil); s != nil {
		s.cancel()
	}
}

// UntilChange returns a context that also ends at the next call of [Cache.Grown] that may concern a stream.
func (c *Cache) UntilChange(ctx context.Context, st *Stream) (context.Context, context.CancelFunc) {
	slot := &c.signals[st.slots.stream]
	s := slot.Load()
	for s == nil {
		s = new(signal)
		s.ctx, s.cancel = context.WithCancel(context.Background())
		if !slot.CompareAndSwap(nil, s) {
			s = slot.Load()
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Changed drops the rows that a change of the catalog has outdated.
func (c *Cache) Changed(change catalog.RowChange) {
	c.outage.Store(nil)
	if change.Updated && change.Name.Name == "" && change.Name.Namespace != "" {
		c.updates[slotOf(change.Name)].Add(1)
	} else if change.Updated {
		c.Grown(change.Name)
	} else {
		c.createdOrDeleted(change)
	}
}

// createdOrDeleted drops only the stream's own row. Such changes are too frequent to outdate other streams.
func (c *Cache) createdOrDeleted(change catalog.RowChange) {
	c.nameChanges[slotOf(change.Name)].Store(int64(change.Revision)) // One watch reports them, in order.
	if s, ok := c.rows.Get(change.Name); ok && s.Revision < change.Revision {
		c.Forget(change.Name)
	}
}
