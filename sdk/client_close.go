package sdk

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// runningLanes are the lanes of all producers of a client. The zero value is ready to use. No other lock is
// taken while mu is held.
type runningLanes struct {
	mu  sync.Mutex
	all map[*lane]bool
}

func (r *runningLanes) add(l *lane) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all == nil {
		r.all = map[*lane]bool{}
	}
	r.all[l] = true
}

func (r *runningLanes) remove(l *lane) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.all, l)
}

func (r *runningLanes) list() []*lane {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.all))
}

// flushProducers refuses further appends, and waits for the answers to the accepted ones.
func (c *Client) flushProducers() {
	ctx, cancel := context.WithTimeout(c.ctx, c.options.CloseTimeout)
	defer cancel()
	lanes := c.lanes.list()
	for _, l := range lanes {
		l.p.shut()
	}
	_ = flushLanes(ctx, lanes) // The lanes count what they drop when they stop.
}

// flushLanes returns when each record that the lanes had accepted has its answer, or when ctx ends.
func flushLanes(ctx context.Context, lanes []*lane) error {
	for _, l := range lanes {
		l.flush()
	}
	for _, l := range lanes {
		if err := l.flushed(ctx); err != nil {
			return err
		}
	}
	return nil
}
