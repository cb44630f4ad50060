package runner

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// verify reads every stream back, and judges what the consumers saw.
func (r *run) verify(ctx context.Context, consumers *crew) error {
	var streams []driver.Stream
	var acked, unknown uint64
	for _, s := range r.streams {
		v := s.Outcomes()
		streams, acked, unknown = append(streams, s.Stream.Stream), acked+v.Acked, unknown+v.Unknown
	}
	// Consumers have as many records as were acknowledged. If some of those are of unknown
	// outcome, more are to come, and only the read-back tells how many.
	if unknown == 0 {
		consumers.stop()
	}
	if r.options.BeforeVerify != nil {
		if err := r.options.BeforeVerify(ctx, streams); err != nil {
			return err
		}
	}
	clients, err := r.connect(ctx, min(r.Connections, len(r.streams), 16))
	if err != nil {
		return err
	}
	defer clients.close()
	err = r.phase(ctx, "verifying", acked, r.moved, func(ctx context.Context) error {
		err := r.eachStream(ctx, func(ctx context.Context, s *stream) error { return r.readBack(ctx, clients.next(), s) })
		if err == nil && r.contest != nil {
			err = r.contest.readBack(ctx, clients.next())
		}
		if err == nil && unknown > 0 {
			err = r.awaitConsumers(ctx)
		}
		return err
	})
	consumers.stop()
	for _, s := range r.streams {
		for i := range s.consumers {
			c, owed := &s.consumers[i], s.Mark()
			if s.final != nil {
				c.audit.Compare(s.final)
			}
			if c.broke.Load() || s.final == nil || ctx.Err() != nil {
				owed = nil
			}
			r.found(c.audit.Close(owed))
		}
	}
	return err
}

// readBack reads a stream once more, whole. What was acknowledged before it was committed
// may take a moment to show: then it reads again while that finds more.
func (r *run) readBack(ctx context.Context, c driver.Client, s *stream) error {
	for first := true; ; first = false {
		audit, seen, stored := s.FinalAudit(), s.history.newRead(), uint64(0)
		err := c.Read(ctx, s.Stream.Stream, false, func(at driver.Position, value []byte) {
			stamp, good := audit.See(at, value)
			seen.add(at, stamp)
			if good {
				stored++
				r.steps.Add(1)
			}
		})
		if err != nil {
			r.found(audit.Close(nil))
			return fmt.Errorf("%s, after %d records: %w", s.Name, stored, err)
		}
		verdict, grew := audit.Close(s.Mark()), first || stored > s.stored
		if s.stored = stored; verdict.Lost == 0 || s.load.Committed() || !grew {
			s.final = audit
			s.history.read(seen, true)
			r.found(verdict)
			return nil
		}
		if err := r.sleepUntil(ctx, r.now()+min(time.Second, r.Timeout/2)); err != nil {
			return err
		}
	}
}

// deleteStreams removes what the run has made, also after it was interrupted: then it has ten
// seconds more.
func (r *run) deleteStreams(interrupted context.Context) {
	if !r.streams[0].tried {
		return
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(interrupted))
	defer cancel()
	defer context.AfterFunc(interrupted, func() { time.AfterFunc(10*time.Second, cancel) })()
	clients, err := r.connect(ctx, 1)
	if err == nil {
		defer clients.close()
		err = r.phase(ctx, "deleting streams", uint64(len(r.streams)), r.moved, func(ctx context.Context) error {
			err := r.eachStream(ctx, func(ctx context.Context, s *stream) error {
				if !s.tried {
					return nil
				}
				if err := clients.next().Delete(ctx, s.Stream.Stream); err != nil && s.created {
					return err
				}
				r.steps.Add(1)
				return nil
			})
			if err == nil && r.contest != nil {
				err = clients.next().Delete(ctx, r.contest.Stream)
			}
			return err
		})
	}
	if err != nil {
		r.warn("streams whose names begin with %08x are left; delete them by hand: %v", r.streams[0].Run, err)
	}
}
