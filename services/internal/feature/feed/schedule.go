package feed

import (
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has the part of a route that gives its sources their turns.

// The most sources of a route that are worked on at once.
const fastWorkers, slowWorkers = 256, 32

type sourceState uint8

const (
	waiting sourceState = iota // It has copied all of its records.
	queued                     // It is in a pool, or a worker has it.
	parked                     // It waits for [route.probe].
	paused                     // It waits after a failure of its own.
)

// source is a shard that has work for a feed. route.mu guards it.
type source struct {
	progress
	id      meta.ShardID
	shard   Shard
	loaded  bool        // It has its progress.
	gap     bool        // It has yet to run [task.skipGap].
	deleted bool        // It only has its missed records to report.
	first   meta.Offset // The records from here on were committed while the feed was known.

	state    sourceState
	changed  bool // Since a worker last read its state.
	cold     bool // Its next step is for the slow pool.
	failures int
	err      error

	tail   meta.Offset
	oldest meta.Micros // The append time of the first uncopied record, or else when the source was noticed.
	dated  bool        // Oldest is an append time.

	rounds  int  // Of checkpoints, since the source had one.
	active  bool // It has got records since the last round.
	idle    bool // Its position may be closed.
	due     bool // It must not wait for the next round.
	retired *retirement
}

// pool is a queue of sources, and the number of goroutines that work on them.
type pool struct {
	queue   []*source
	workers int
}

// notify is [Service.Notify] for one feed.
func (r *route) notify(c *Change) {
	r.mu.Lock()
	defer r.mu.Unlock()
	src := r.sources[c.ID]
	if src == nil || src.shard != c.Shard {
		src = &source{id: c.ID, shard: c.Shard, first: closed, cold: c.First == closed, oldest: r.broker.Now()}
		if r.checkpoints == nil {
			r.sources, r.checkpoints = map[meta.ShardID]*source{}, make(chan struct{}, 1)
			r.broker.Go(r.runCheckpoints)
		}
		r.sources[c.ID] = src
	}
	if src.loaded && src.copied.next >= src.tail {
		src.oldest, src.dated = c.Time, true
	}
	if c.First != closed {
		src.first, src.active, src.idle, src.retired = min(src.first, c.First), true, false, nil
	}
	src.tail, src.changed = max(src.tail, c.Tail), true
	if src.state == waiting || src.state == parked && c.First == closed {
		r.enqueue(src)
	}
}

// enqueue gives a source a turn. r.mu is held.
func (r *route) enqueue(src *source) {
	p, limit := &r.fast, fastWorkers
	if src.cold || src.err != nil {
		p, limit = &r.slow, slowWorkers
	}
	src.state, p.queue = queued, append(p.queue, src)
	if p.workers < limit && r.ctx.Err() == nil {
		p.workers++
		r.broker.Go(func() { r.work(p) })
	}
}

// work takes the steps of a pool's sources until it has none.
func (r *route) work(p *pool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(p.queue) > 0 && r.ctx.Err() == nil {
		src := p.queue[0]
		p.queue[0], p.queue = nil, p.queue[1:]
		src.changed, src.cold = false, false
		took, err := (&task{route: r, src: src, cold: p == &r.slow}).run()
		if unanswered := took == stepReach || r.err != nil; err != nil || !unanswered { // The probe notes the other failures.
			r.copies.Note(r.ctx, err)
		}
		if src.err = err; err == nil {
			src.failures = 0
		}
		switch {
		case r.sources[src.id] != src:
		case err != nil:
			r.pause(src)
		case took == stepReach && !src.changed:
			r.park(src)
		case took == stepWait && !src.changed:
			src.state = waiting
			r.hurry(src)
		case took == stepDone && !src.changed:
			r.remove(src)
		default:
			r.enqueue(src)
		}
	}
	p.workers--
}

// pause gives a source that has failed its next turn later. r.mu is held.
func (r *route) pause(src *source) {
	r.metrics.failures.Inc()
	src.state = paused
	src.failures++
	time.AfterFunc(retryDelay(src.failures), func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.enqueue(src)
	})
}

// remove forgets a source. r.mu is held.
func (r *route) remove(src *source) {
	delete(r.sources, src.id)
	if src.retired != nil {
		r.broker.Go(src.retired.resume)
	}
}

// busySources counts the sources of all feeds that have records to copy.
func (s *Service) busySources() (busy int) {
	for f := range s.all() {
		for i := range f.routes {
			busy += f.routes[i].busySources()
		}
	}
	return busy
}

func (r *route) busySources() (busy int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, src := range r.sources {
		if src.state != waiting {
			busy++
		}
	}
	return busy
}
