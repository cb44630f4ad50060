package queue

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

const (
	// watchFor is the length of one wait on a shard.
	watchFor = 5 * time.Second
	// shardTimeout is how long a shard may take to answer, in addition to a wait.
	shardTimeout = 5 * time.Second
	// retryWatch is the pause after a wait on a shard has failed.
	retryWatch = 200 * time.Millisecond
)

// poller is what this broker knows about where a queue has records. All receivers on the broker
// share it, so each shard has at most one watch from this broker, however many workers wait. A
// receiver takes records only from shards that have reported some, and so an unavailable shard does
// not hold up the others.
type poller struct {
	shards []meta.ShardID // The source's shards, and then the redriven shard.

	mu      sync.Mutex
	states  []pollState
	turn    int           // The shard to try first.
	changed chan struct{} // Closed when a state changes.
}

type pollState uint8

const (
	unknown  pollState = iota // The shard needs a watch.
	watched                   // A watch is running.
	someWork                  // The last watch or take found records. One receiver may ask, because the others would probably get none.
	taking                    // That receiver is asking.
	muchWork                  // The last take got all that it asked for, so any number of receivers may ask.
)

// errReopen says that a poller is out of date, because a shard does not have the queue.
var errReopen = meta.Errorf(meta.ErrUnavailable, "the queue is being created or deleted: try again")

// Receive leases up to limit records from one shard of a queue, and creates the queue if it does
// not exist, unless mustExist is set. It waits up to wait for the first record. It returns no records and no error only if
// every shard has said that it has none available.
func (s *Service) Receive(ctx context.Context, q Ref, limit int, wait time.Duration, mustExist bool) (out []Delivery, err error) {
	deadline := time.Now().Add(wait)
	for range 2 {
		var p *poller
		if p, err = s.poller(ctx, q, mustExist); err != nil {
			return nil, err
		}
		if out, err = s.receive(ctx, q, p, limit, deadline); !errors.Is(err, errReopen) {
			break
		}
		s.pollers.Delete(q)
	}
	if len(out) > 0 && ctx.Err() != nil { // The caller is gone, so its leases must not be left to expire.
		s.release(ctx, q, out)
		return nil, context.Cause(ctx)
	}
	return out, err
}

func (s *Service) poller(ctx context.Context, q Ref, mustExist bool) (*poller, error) {
	p, ok := s.pollers.Get(q)
	if !ok {
		shards, err := s.createUnless(ctx, q, mustExist)
		if err != nil {
			return nil, err
		}
		p = &poller{shards: shards, states: make([]pollState, len(shards)), changed: make(chan struct{})}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if first, ok := s.pollers.Get(q); ok {
		p = first
	}
	s.pollers.Put(q, p)
	return p, nil
}

func (s *Service) receive(ctx context.Context, q Ref, p *poller, limit int, deadline time.Time) ([]Delivery, error) {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	for first := true; first || time.Now().Before(deadline); first = false {
		if s.draining.Err() != nil {
			return nil, errStopping
		}
		i, start, changed := p.pick()
		for _, i := range start {
			s.host.Go("queue watch", func(ctx context.Context) { s.watch(ctx, q, p, i) })
		}
		if i >= 0 {
			if out, err := s.take(ctx, q, p, i, limit); len(out) > 0 || err != nil && (final(err) || ctx.Err() != nil) {
				return out, err
			}
			continue
		}
		select {
		case <-changed:
		case <-timer.C:
		case <-s.draining.Done():
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return s.askAll(ctx, q, p, limit)
}

// final reports whether an error of one shard is one of the whole queue.
func final(err error) bool {
	return errors.Is(err, errReopen) || errors.Is(err, errPushed) || isGone(err)
}

func isGone(err error) bool {
	return errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted)
}

// pick returns the next shard that has records, or -1, and the shards for which the caller must
// start a watch.
func (p *poller) pick() (found int, start []int, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	found = -1
	for n := range p.states {
		switch i := (p.turn + n) % len(p.states); {
		case p.states[i] == unknown:
			p.states[i], start = watched, append(start, i)
		case (p.states[i] == someWork || p.states[i] == muchWork) && found < 0:
			found = i
		}
	}
	if found >= 0 {
		p.turn = found + 1
		if p.states[found] == someWork {
			p.states[found] = taking
		}
	}
	return found, start, p.changed
}

// move changes a shard's state if it is one of from, and then wakes the receivers.
func (p *poller) move(i int, to pollState, from ...pollState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Contains(from, p.states[i]) {
		p.states[i] = to
		close(p.changed)
		p.changed = make(chan struct{})
	}
}

// poll makes a call for a receiver, with a time limit.
func (s *Service) poll(ctx context.Context, c Call) (Reply[any], error) {
	limit := shardTimeout
	if wait, ok := c.Request.(WaitRequest); ok {
		limit += wait.Timeout
	}
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	reply, err := s.host.Route(bounded, c)
	switch {
	case reply.Missing, isGone(err) && c.Shard.Stream.Internal():
		err = errReopen
	case reply.WrongWorker:
		err = errPushed
	case err != nil && ctx.Err() == nil:
		s.metrics.failures.WithLabelValues("poll").Inc()
		if bounded.Err() != nil {
			err = meta.Errorf(meta.ErrUnavailable, "%s: shard %s did not answer in time: %v", c.Queue, c.Shard, err)
		}
	}
	return reply, err
}

// watch waits once for records in a shard.
func (s *Service) watch(ctx context.Context, q Ref, p *poller, i int) {
	reply, err := Ask(ctx, s.poll, q, p.shards[i], WaitRequest{Timeout: watchFor})
	if reply.Result || final(err) { // A receiver then meets the error itself.
		p.move(i, someWork, watched)
		return
	}
	if err != nil {
		job.Sleep(ctx, retryWatch)
	}
	p.move(i, unknown, watched)
}

func (s *Service) take(ctx context.Context, q Ref, p *poller, i, limit int) ([]Delivery, error) {
	if ctx.Err() != nil {
		p.move(i, someWork, taking)
		return nil, context.Cause(ctx)
	}
	reserved, err := budget.Reserve(ctx, budget.Queue, ResponseMemory)
	if err != nil {
		p.move(i, someWork, taking)
		return nil, err
	}
	// The call is not canceled with ctx: its reply is needed to release the records.
	reply, err := Ask(context.WithoutCancel(ctx), s.poll, q, p.shards[i], TakeRequest{Limit: limit})
	deliveries := reply.Result
	bytes := 0
	for n := range deliveries {
		bytes += deliveries[n].Bytes()
	}
	reserved.Keep(budget.Copies * int64(bytes))
	switch {
	case len(deliveries) == limit:
		p.move(i, muchWork, taking, someWork)
	case len(deliveries) > 0:
		p.move(i, someWork, taking, muchWork)
	case err == nil || final(err):
		p.move(i, unknown, taking, muchWork)
	default: // The shard reports records that it cannot deliver, so it must not be asked again at once.
		p.move(i, watched, taking, someWork, muchWork)
		s.host.Go("queue watch", func(ctx context.Context) {
			job.Sleep(ctx, retryWatch)
			p.move(i, unknown, watched)
		})
	}
	return deliveries, err
}

// askAll ends a receive whose wait is over. It asks every shard, because the poller's knowledge may
// be older than an append that the caller has seen acknowledged.
func (s *Service) askAll(ctx context.Context, q Ref, p *poller, limit int) ([]Delivery, error) {
	type answer struct {
		shard int
		ready bool
		err   error
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	probe, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan answer, len(p.shards))
	for i, id := range p.shards {
		asking.Go(func() {
			reply, err := Ask(probe, s.poll, q, id, WaitRequest{})
			answers <- answer{i, reply.Result, err}
		})
	}
	var failure error
	for range p.shards {
		a := <-answers
		var out []Delivery
		if a.ready {
			out, a.err = s.take(ctx, q, p, a.shard, limit)
		}
		if len(out) > 0 || final(a.err) || errors.Is(a.err, budget.ErrNoMemory) {
			return out, a.err
		}
		failure = cmp.Or(failure, a.err)
	}
	return nil, failure
}
