package runner

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
)

// consumer follows a stream from its start.
type consumer struct {
	counter
	audit *verify.Audit
	broke atomic.Bool // its read ended by itself
}

// delay is the end-to-end latency of some records that were due together.
type delay struct {
	took    time.Duration
	records int64
}

// consume runs consumer i of a stream until ctx ends.
func (r *run) consume(ctx context.Context, s *stream, i int) {
	c, l := &s.consumers[i], s.load
	c.audit = s.Audit(fmt.Sprintf("consumer %d", i+1))
	seen := s.history.newRead()
	delays := make([]delay, 0, 64)
	flush := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, d := range delays {
			l.endToEnd.add(d.took, d.records)
		}
		delays = delays[:0]
	}
	var due time.Duration // of the last delay
	err := r.clients.next().Read(ctx, s.Stream.Stream, true, func(at driver.Position, value []byte) {
		stamp, good := c.audit.See(at, value)
		seen.add(at, stamp)
		switch {
		case !good:
			return
		case stamp.Due == 0:
		case stamp.Due == due:
			delays[len(delays)-1].records++
		default:
			now := r.now()
			if len(delays) == cap(delays) {
				flush()
			}
			due, delays = stamp.Due, append(delays, delay{now - stamp.Due, 1})
			c.last.Store(int64(now))
		}
		c.add(1, uint64(len(value)))
	})
	flush()
	s.history.read(seen, false)
	if ctx.Err() == nil {
		r.unproven("consumer %d of %s broke off: %v", i+1, s.Name, err)
		c.broke.Store(true)
	}
}

// awaitConsumers waits until each has as many records as its stream is known to hold.
func (r *run) awaitConsumers(ctx context.Context) error {
	for _, s := range r.streams {
		want := max(s.Outcomes().Acked, s.stored)
		for i := range s.consumers {
			for c := &s.consumers[i]; c.records.Load() < want && !c.broke.Load(); {
				if err := r.sleepUntil(ctx, r.now()+5*time.Millisecond); err != nil {
					return fmt.Errorf("consumer %d of %s has %d of %d records: %w", i+1, s.Name, c.records.Load(), want, err)
				}
			}
		}
	}
	return nil
}

// scan runs scanner i of a stream: once in a run without a duration, else until ctx ends.
func (r *run) scan(ctx context.Context, s *stream, i int) {
	c, client := &s.scanners[i], r.clients.next()
	for again := true; again; again = r.Duration > 0 && ctx.Err() == nil {
		audit, owed := s.Audit(fmt.Sprintf("scanner %d", i+1)), s.Mark()
		if !s.load.Committed() {
			owed = owed[:1] // the preload
		}
		err := client.Read(ctx, s.Stream.Stream, false, func(at driver.Position, value []byte) {
			if _, good := audit.See(at, value); good {
				c.add(1, uint64(len(value)))
			}
		})
		c.last.Store(int64(r.now()))
		if err != nil || ctx.Err() != nil {
			owed = nil
		}
		r.found(audit.Close(owed))
		if err != nil && ctx.Err() == nil {
			r.unproven("scanner %d of %s broke off: %v", i+1, s.Name, err)
			return
		}
	}
}
