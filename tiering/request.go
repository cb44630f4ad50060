package tiering

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
)

// readRequest is one read of an object. It runs in a download slot, and is sent a second time if it
// is much slower than usual. The first of the two to succeed cancels the other.
type readRequest struct {
	key         string
	bytes, step int64 // The size of the response, and of its first part; 0 if it is not known.
	// send runs on the caller's goroutine, and repeat beside it.
	send, repeat func(context.Context) error

	s          *Store
	began      time.Time // Zero once the response time is recorded.
	alone      bool      // At most one other request ran when this one began.
	late, hung *time.Timer
	steps      atomic.Int64 // How many parts have arrived.
}

// do reports whether the result is that of repeat.
func (r *readRequest) do(ctx context.Context, s *Store) (repeated bool, _ error) {
	pool, err := s.acquire(ctx, r.key)
	if err != nil {
		return false, err
	}
	held := slot{s, r.key, pool}
	ctx, cancel := context.WithCancelCause(ctx)
	ctx, stop := stall.WithTimeout(ctx, s.opt.GetTimeout)
	defer stop()
	r.s, r.began, r.late, r.hung = s, time.Now(), time.NewTimer(time.Hour), time.NewTimer(time.Hour)
	r.alone = len(s.permits) <= 2
	r.waiting()
	var watchers sync.WaitGroup
	watchers.Go(func() {
		if repeated = r.awaitRepeat(ctx) && r.sendAgain(ctx); repeated {
			cancel(nil)
		}
	})
	watchers.Go(func() {
		for expired(ctx, r.hung) {
			if r.hung.Reset(stallAfter); !held.stall(ctx) {
				cancel(errStalled)
			}
		}
	})
	func() { // A consumer of parts may panic to abort its response.
		defer func() { cancel(nil); watchers.Wait(); <-held.pool }()
		if err = r.send(ctx); err == nil {
			r.received()
		}
	}()
	s.count.gets.Add(1)
	switch {
	case err == nil || repeated:
		s.slow.responded(r.key, r.bytes)
		return err != nil, nil
	case errors.Is(context.Cause(ctx), errStalled):
		return false, meta.Errorf(meta.ErrUnavailable, "download of %s from %s: %v", r.key, s.bucket.Location(), errStalled)
	}
	return false, err
}

func expired(ctx context.Context, t *time.Timer) bool {
	select {
	case <-t.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// waiting starts the wait for the next part of the response. A large part may take longer.
func (r *readRequest) waiting() {
	usual, mib := r.s.times.get(), max(1, r.step>>20)
	r.late.Reset(usual.late() * time.Duration(mib))
	r.hung.Reset(usual.hung() * time.Duration(mib))
}

// received ends that wait.
func (r *readRequest) received() {
	r.steps.Add(1)
	r.late.Stop()
	r.hung.Stop()
	if !r.began.IsZero() && r.step <= distantRequest {
		r.s.times.add(time.Since(r.began), r.alone)
	}
	r.began = time.Time{}
}

// awaitRepeat waits until the request is late and there is credit for a repeat. A new process earns its first
// credit with the requests that run beside this one.
func (r *readRequest) awaitRepeat(ctx context.Context) bool {
	for expired(ctx, r.late) {
		steps := r.steps.Load()
		select {
		case <-r.s.times.hasCredit():
			if r.steps.Load() == steps {
				return true
			}
		case <-ctx.Done():
		}
	}
	return false
}

// sendAgain repeats the request if there are memory and credit for that, and reports whether it succeeded.
func (r *readRequest) sendAgain(ctx context.Context) bool {
	var memory share
	defer r.s.cache.unreserve(&memory)
	if r.bytes > 3*distantRequest && !r.s.cache.reserve(new(scan), r.bytes, &memory) || !r.s.times.mayRepeat() {
		return false
	}
	r.s.count.gets.Add(1)
	if r.repeat(ctx) != nil {
		return false
	}
	r.s.times.repeatHelped()
	return true
}

// get makes a request whose response is one buffer, of n bytes if that is known.
func (s *Store) get(ctx context.Context, key string, n int64, read func(context.Context) ([]byte, error)) ([]byte, error) {
	var first, second []byte
	into := func(b *[]byte) func(context.Context) error {
		return func(ctx context.Context) (err error) {
			*b, err = read(ctx)
			s.count.getBytes.Add(uint64(len(*b)))
			return err
		}
	}
	r := readRequest{key: key, bytes: n, step: n, send: into(&first), repeat: into(&second)}
	repeated, err := r.do(ctx, s)
	if repeated {
		return second, nil
	}
	return first, err
}

// parts is bucket.Bucket's Parts as a [readRequest]. The time that the caller spends on a part does not
// count as a wait. A repeat asks only for the parts that have not arrived.
func (s *Store) parts(ctx context.Context, key string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	var arrived atomic.Int64
	spare := make([][]byte, len(lengths))
	r := readRequest{key: key, bytes: bucket.Sum(lengths), step: lengths[0]}
	r.send = func(ctx context.Context) error {
		return s.bucket.Parts(ctx, key, offset, lengths, buffer, func(i int, b []byte) {
			r.received()
			defer r.waiting()
			stall.Progress(ctx)
			arrived.Add(1)
			s.count.getBytes.Add(uint64(len(b)))
			each(i, b)
		})
	}
	r.repeat = func(ctx context.Context) error {
		from := int(arrived.Load())
		return s.bucket.Parts(ctx, key, offset+bucket.Sum(lengths[:from]), lengths[from:], s.cache.buffers.Get, func(i int, b []byte) {
			s.count.getBytes.Add(uint64(len(b)))
			spare[from+i] = b
		})
	}
	repeated, err := r.do(ctx, s)
	for i := int(arrived.Load()); repeated && i < len(lengths) && err == nil; i++ {
		if err = ctx.Err(); err == nil {
			each(i, spare[i])
		}
	}
	return err
}

// loadWhole reads an object of at most limit bytes, with retries.
func (s *Store) loadWhole(ctx context.Context, key string, limit int64) ([]byte, error) {
	return retry(ctx, s, s.opt.FetchFor, func() ([]byte, error) {
		return s.get(ctx, key, 0, func(ctx context.Context) ([]byte, error) {
			b, _, err := s.bucket.Load(ctx, key, limit)
			return b, err
		})
	}, untilRefused(), s.countGetRetry)
}

// load reads a whole small object. Errors name it.
func (s *Store) load(ctx context.Context, key string) ([]byte, error) {
	b, err := s.loadWhole(ctx, key, maxDocument)
	return b, s.name(err, &meta.SegmentRef{Key: key}, 0, 0, 0, 0)
}
