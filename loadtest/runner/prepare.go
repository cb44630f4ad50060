package runner

import (
	"cmp"
	"context"
	"fmt"

	"github.com/varve-io/varve/loadtest/runner/verify"
)

func (r *run) createStreams(ctx context.Context) error {
	return r.phase(ctx, "creating streams", uint64(len(r.streams)), r.moved, func(ctx context.Context) error {
		err := r.eachStream(ctx, func(ctx context.Context, s *stream) (err error) {
			if s.tried = true; s == s.load.streams[0] {
				err = r.predecessor(ctx, s)
			}
			if err == nil {
				err = r.clients.next().Create(ctx, s.Stream.Stream)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", s.Name, err)
			}
			s.created = true
			r.steps.Add(1)
			return nil
		})
		if err != nil {
			return err
		}
		return r.openContest(ctx)
	})
}

// predecessor creates, fills and deletes a stream of the same name. Without it there would be
// nothing to resurrect, and a count of zero would mean nothing.
func (r *run) predecessor(ctx context.Context, s *stream) error {
	old := &stream{load: newLoad(s.load.Load, r.Seed), Stream: verify.Stream{Stream: s.Stream.Stream, Run: ^s.Run, First: s.First, Ledgers: make([]verify.Ledger, 1)}}
	c := r.clients.next()
	if err := c.Create(ctx, s.Stream.Stream); err != nil {
		return err
	}
	if err := r.fill(ctx, old, 8, "quorum"); err != nil {
		return err
	}
	return c.Delete(ctx, s.Stream.Stream)
}

// initial is the number of records that a stream has before the run. Consumers need one to
// show that they are there.
func (l *load) initial() uint64 { return max(l.Preloaded(), uint64(min(l.Consumers, 1))) }

func (r *run) preload(ctx context.Context) error {
	total := uint64(0)
	for _, l := range r.loads {
		total += uint64(l.Streams) * l.initial()
	}
	return r.phase(ctx, "preloading", total, r.moved, func(ctx context.Context) error {
		return r.eachStream(ctx, func(ctx context.Context, s *stream) error {
			if s.load.Cold {
				return r.fill(ctx, s, s.load.initial(), "archive")
			}
			return r.fill(ctx, s, s.load.initial(), "quorum")
		})
	})
}

// fill writes n records flat out, unmeasured. All must be acknowledged.
func (r *run) fill(ctx context.Context, s *stream, n uint64, ack string) error {
	if n == 0 {
		return nil
	}
	l := s.load
	p, err := r.openProducer(ctx, s, 0, ack, int(min(n, 8192, uint64(8<<20/l.Size.Mean()))))
	if err != nil {
		return err
	}
	p.run(ctx, schedule{count: n, measure: never, stop: never})
	p.close()
	if acked := s.Outcomes().Acked; acked < n {
		l.mu.Lock()
		defer l.mu.Unlock()
		return fmt.Errorf("%s took %d of %d records: %w", s.Name, acked, n, cmp.Or(l.failure, context.Cause(ctx), errNoAnswer))
	}
	return nil
}

// openClients opens the producers, and brings the consumers to the tail.
func (r *run) openClients(ctx context.Context, consumers *crew) error {
	return r.phase(ctx, "opening clients", 0, r.moved, func(ctx context.Context) error {
		err := r.eachStream(ctx, func(ctx context.Context, s *stream) (err error) {
			for i := range s.producers {
				if s.producers[i], err = r.openProducer(ctx, s, 1+i, s.load.Ack, s.load.InFlight); err != nil {
					return err
				}
				r.steps.Add(1)
			}
			return nil
		})
		if err != nil {
			return err
		}
		for _, s := range r.streams {
			for i := range s.consumers {
				consumers.Go(func() { r.consume(consumers.ctx, s, i) })
			}
		}
		return r.awaitConsumers(ctx)
	})
}

func (r *run) closeProducers() {
	_ = r.eachStream(context.Background(), func(_ context.Context, s *stream) error { // nothing fails
		for _, p := range s.producers {
			p.close()
		}
		return nil
	})
}
