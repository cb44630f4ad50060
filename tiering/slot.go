package tiering

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
)

// Download slots bound the read requests in flight, and keep objects that hang from
// starving the others.
//
// A request takes one of Options.Downloads regular slots. If it receives nothing for
// stallAfter, it moves to one of as many slow slots. If those are taken too and another
// request is waiting, it is cancelled. Until its object responds again, requests for that
// object take a regular slot only while at least half of them are free.
const (
	stallAfter = time.Second
	stallFor   = time.Minute // how long a stalled object is remembered
)

// errStalled wraps context.Canceled so that the bucket does not count it as an outage.
var errStalled = meta.Errorf(context.Canceled, "no response for %v while other downloads were waiting", stallAfter)

// slowSlots holds the slots of stalled requests, and remembers their objects.
type slowSlots struct {
	slots   chan struct{}
	waiting atomic.Int32 // requests that wait for a regular slot

	mu      sync.Mutex
	stalled map[string]time.Time // when each object last stalled
}

func newSlowSlots(n int) *slowSlots {
	return &slowSlots{slots: make(chan struct{}, n), stalled: map[string]time.Time{}}
}

func (l *slowSlots) mark(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.stalled, func(_ string, at time.Time) bool { return time.Since(at) >= stallFor })
	l.stalled[key] = time.Now()
}

func (l *slowSlots) unmark(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.stalled, key)
}

func (l *slowSlots) marked(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.stalled[key]
	return ok && time.Since(at) < stallFor
}

// acquire waits for a slot and returns the pool that it belongs to.
func (s *Store) acquire(ctx context.Context, key string) (chan struct{}, error) {
	for ctx.Err() == nil {
		if s.slow.marked(key) {
			spare := s.permits
			if 2*len(spare) >= cap(spare) {
				spare = nil
			}
			select {
			case spare <- struct{}{}:
				return spare, nil
			case s.slow.slots <- struct{}{}:
				return s.slow.slots, nil
			case <-time.After(stallAfter):
			case <-ctx.Done():
			}
			continue
		}
		s.slow.waiting.Add(1)
		select {
		case s.permits <- struct{}{}:
			s.slow.waiting.Add(-1)
			if !s.slow.marked(key) {
				return s.permits, nil
			}
			<-s.permits // Another request for the object stalled during the wait.
		case <-ctx.Done():
			s.slow.waiting.Add(-1)
		}
	}
	return nil, meta.Errorf(meta.ErrUnavailable, "wait for a download slot: %w", context.Cause(ctx))
}

// slot is held by one request.
type slot struct {
	s      *Store
	key    string
	cancel context.CancelCauseFunc

	mu    sync.Mutex
	pool  chan struct{} // nil once the slot is released
	timer *time.Timer   // calls stall
}

// permitted makes one read request for an object, in a slot.
func (s *Store) permitted(ctx context.Context, key string, request func(context.Context, *slot) error) error {
	pool, err := s.acquire(ctx, key)
	if err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, s.opt.GetTimeout)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &slot{s: s, key: key, cancel: cancel, pool: pool}
	t.mu.Lock()
	t.timer = time.AfterFunc(stallAfter, t.stall)
	t.mu.Unlock()

	err = request(ctx, t)
	t.release()
	s.count.gets.Add(1)
	switch {
	case err == nil:
		s.slow.unmark(key)
	case errors.Is(context.Cause(ctx), errStalled):
		return meta.Errorf(meta.ErrUnavailable, "download of %s from %s: %v", key, s.bucket.Location(), errStalled)
	}
	return err
}

// stall gives up the regular slot of a request that has received nothing for stallAfter.
func (t *slot) stall() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pool == nil {
		return
	}
	slow := t.s.slow
	if slow.mark(t.key); t.pool == slow.slots {
		return
	}
	select {
	case slow.slots <- struct{}{}:
		<-t.pool
		t.pool = slow.slots
	default:
		if slow.waiting.Load() > 0 {
			t.cancel(errStalled)
		} else {
			t.timer.Reset(stallAfter)
		}
	}
}

func (t *slot) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
	<-t.pool
	t.pool = nil
}

// parts is bucket.Bucket's Parts in a slot. Each part counts as progress, and the time
// that the caller spends on a part does not count as a stall.
func (s *Store) parts(ctx context.Context, key string, offset int64, lengths []int64, buffer func(int) []byte, each func(int, []byte)) error {
	return s.permitted(ctx, key, func(ctx context.Context, t *slot) error {
		return s.bucket.Parts(ctx, key, offset, lengths, buffer, func(i int, b []byte) {
			t.timer.Stop()
			defer t.timer.Reset(stallAfter)
			s.count.getBytes.Add(uint64(len(b)))
			each(i, b)
		})
	})
}

// load reads a whole small object. Errors name it.
func (s *Store) load(ctx context.Context, key string) ([]byte, error) {
	op := func() (b []byte, err error) {
		err = s.permitted(ctx, key, func(ctx context.Context, _ *slot) (err error) {
			b, _, err = s.bucket.Load(ctx, key, maxDocument)
			s.count.getBytes.Add(uint64(len(b)))
			return err
		})
		return b, err
	}
	b, err := retry(ctx, s, s.opt.FetchFor, op, untilRefused(), s.countGetRetry)
	return b, s.name(err, &meta.SegmentRef{Key: key}, 0, 0, 0, 0)
}
