package tiering

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
)

// Download slots bound the read requests in flight, and keep objects that hang from
// starving the others.
//
// A request takes one of Options.Downloads regular slots. It stalls if it receives nothing for at
// least stallAfter while the bucket answers other reads promptly. It then moves to one of as many slow
// slots. If those are taken too and another request is waiting, it is cancelled. Until its object
// responds again, requests for that object take a regular slot only while at least half of them are free.
//
// No request stalls while the whole bucket is slow, so that bucket gets no additional or repeated work.
const (
	stallAfter = time.Second
	stallFor   = time.Minute // how long a stalled object is remembered
)

// errStalled wraps context.Canceled so that the bucket does not count it as an outage.
var errStalled = meta.Errorf(context.Canceled, "no response for this object while the bucket answered for others")

// slowSlots holds the slots of stalled requests, and remembers their objects.
type slowSlots struct {
	slots   chan struct{}
	waiting atomic.Int32 // requests that wait for a regular slot

	probing chan struct{} // A lock for the next two fields, which is held during the probe.
	probed  time.Time
	prompt  bool

	mu      sync.Mutex
	stalled map[string]time.Time // when each object last stalled
	recent  []probeRange         // The last few objects of which a range was read.
}

// probeRange is the beginning of an object.
type probeRange struct {
	key   string
	bytes int64
}

func newSlowSlots(n int) *slowSlots {
	return &slowSlots{slots: make(chan struct{}, n), probing: make(chan struct{}, 1), stalled: map[string]time.Time{}}
}

func (l *slowSlots) mark(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.stalled, func(_ string, at time.Time) bool { return time.Since(at) >= stallFor })
	l.stalled[key] = time.Now()
}

// responded records the read of some bytes of an object.
func (l *slowSlots) responded(key string, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.stalled, key)
	if bytes > 0 && !slices.ContainsFunc(l.recent, func(o probeRange) bool { return o.key == key }) {
		l.recent = append(l.recent[max(0, len(l.recent)-7):], probeRange{key, min(bytes, streamStep)})
	}
}

// nextProbe takes the recent objects in turn, because any of them may have begun to hang.
func (l *slowSlots) nextProbe() probeRange {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == 0 {
		return probeRange{ProbeKey, 1}
	}
	o := l.recent[0]
	l.recent = append(l.recent[1:], o)
	return o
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
	s    *Store
	key  string
	pool chan struct{}
}

// stall frees the regular slot of a request that has received nothing for long, if slots are scarce and
// the delay is its object's alone. It returns false if the request must be cancelled for that.
func (t *slot) stall(ctx context.Context) (goOn bool) {
	slow := t.s.slow
	if t.pool == slow.slots {
		slow.mark(t.key)
		return true
	}
	if 2*len(t.pool) < cap(t.pool) || !t.bucketResponds(ctx) {
		return true
	}
	slow.mark(t.key)
	select {
	case slow.slots <- struct{}{}:
		<-t.pool
		t.pool = slow.slots
		return true
	default:
		return slow.waiting.Load() == 0
	}
}

// bucketResponds reports whether the bucket answers a read of a recent object promptly. The stalled
// requests of one second share a probe.
func (t *slot) bucketResponds(ctx context.Context) bool {
	slow := t.s.slow
	select {
	case slow.probing <- struct{}{}:
		defer func() { <-slow.probing }()
	case <-ctx.Done():
		return false
	}
	if time.Since(slow.probed) >= stallAfter {
		ctx, cancel := context.WithCancel(ctx) // The bucket would count a deadline as an outage.
		defer cancel()
		defer time.AfterFunc(stallAfter/2, cancel).Stop()
		o := slow.nextProbe()
		slow.probed = time.Now()
		_, err := t.s.bucket.Get(ctx, o.key, 0, o.bytes)
		slow.prompt = err == nil || missing(err)
	}
	return slow.prompt
}
