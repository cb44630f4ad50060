package download

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// StallAfter is the least time without a response after which a request counts as stalled.
	StallAfter = time.Second
	// stallFor is how long a stalled object is remembered.
	stallFor = time.Minute
	// probeObjects is how many recently read objects are remembered for probes.
	probeObjects = 8
)

// errStalled wraps context.Canceled so that the bucket does not count it as an outage.
var errStalled = meta.Errorf(context.Canceled, "no response for this object while the bucket answered for others")

// SlotPool bounds the read requests in flight, and keeps objects that hang from starving the others.
//
// A request takes a regular slot. It stalls if it receives nothing for at least [StallAfter] while the
// bucket answers other reads promptly. It then moves to one of as many slow slots. If those are taken too
// and another request is waiting, it is cancelled. Until its object responds again, requests for that
// object take a regular slot only while more than half of them are free.
//
// No request stalls while the whole bucket is slow, so that bucket gets no additional or repeated work.
type SlotPool struct {
	regular chan struct{}
	slow    chan struct{}
	waiting atomic.Int32 // Requests that wait for a regular slot.

	probing   chan struct{} // A lock for the next two fields, which is held during the probe.
	lastProbe time.Time
	prompt    bool // The bucket answered the last probe in time.

	mu      sync.Mutex
	stalled map[string]time.Time // When each object last stalled.
	recent  []probeRange         // The last few objects of which a range was read.
}

// probeRange is the beginning of an object.
type probeRange struct {
	object string
	bytes  int64
}

// NewSlotPool returns a pool of n regular and n slow slots.
func NewSlotPool(n int) *SlotPool {
	return &SlotPool{
		regular: make(chan struct{}, n),
		slow:    make(chan struct{}, n),
		probing: make(chan struct{}, 1),
		stalled: map[string]time.Time{},
	}
}

// InUse returns how many regular and slow slots are taken.
func (p *SlotPool) InUse() int { return len(p.regular) + len(p.slow) }

// size returns the number of regular slots.
func (p *SlotPool) size() int { return cap(p.regular) }

// scarce reports whether at least half of the regular slots are taken.
func (p *SlotPool) scarce() bool { return 2*len(p.regular) >= cap(p.regular) }

// quiet reports whether at most one request runs beside the caller's.
func (p *SlotPool) quiet() bool { return len(p.regular) <= 2 }

func (p *SlotPool) markStalled(object string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.stalled, func(_ string, at time.Time) bool { return time.Since(at) >= stallFor })
	p.stalled[object] = time.Now()
}

func (p *SlotPool) isStalled(object string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok := p.stalled[object]
	return ok && time.Since(at) < stallFor
}

// responded records the read of some bytes of an object, or of an unknown number if bytes is 0.
func (p *SlotPool) responded(object string, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.stalled, object)
	if bytes <= 0 {
		return
	}
	if slices.ContainsFunc(p.recent, func(r probeRange) bool { return r.object == object }) {
		return
	}
	p.recent = appendBounded(p.recent, probeRange{object, min(bytes, StreamStep)}, probeObjects)
}

// nextProbe takes the recent objects in turn, because any of them may have begun to hang.
func (p *SlotPool) nextProbe(fallback string) probeRange {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.recent) == 0 {
		return probeRange{fallback, 1}
	}
	next := p.recent[0]
	p.recent = append(p.recent[1:], next)
	return next
}

// bucketResponds reports whether a bucket answers a read of a recent object promptly. The stalled
// requests of one second share a probe.
func (p *SlotPool) bucketResponds(ctx context.Context, b bucket.Bucket, fallback string) bool {
	select {
	case p.probing <- struct{}{}:
		defer func() { <-p.probing }()
	case <-ctx.Done():
		return false
	}
	if time.Since(p.lastProbe) < StallAfter {
		return p.prompt
	}
	ctx, cancel := context.WithCancel(ctx) // The bucket would count a deadline as an outage.
	defer cancel()
	timeout := time.AfterFunc(StallAfter/2, cancel)
	defer timeout.Stop()
	probe := p.nextProbe(fallback)
	p.lastProbe = time.Now()
	_, err := b.Get(ctx, probe.object, 0, probe.bytes)
	p.prompt = err == nil || errors.Is(err, bucket.ErrNotExist)
	return p.prompt
}

// slot is held by one request.
type slot struct {
	pool   *SlotPool
	object string
	slow   bool
}

// acquire waits for a slot.
func (p *SlotPool) acquire(ctx context.Context, object string) (slot, error) {
	for ctx.Err() == nil {
		try := p.tryAcquire
		if p.isStalled(object) {
			try = p.tryAcquireStalled
		}
		if held, ok := try(ctx, object); ok {
			return held, nil
		}
	}
	return slot{}, meta.Errorf(meta.ErrUnavailable, "wait for a download slot: %w", context.Cause(ctx))
}

// tryAcquire waits for a regular slot. It fails if another request for the object stalls during the wait.
func (p *SlotPool) tryAcquire(ctx context.Context, object string) (slot, bool) {
	p.waiting.Add(1)
	defer p.waiting.Add(-1)
	select {
	case p.regular <- struct{}{}:
	case <-ctx.Done():
		return slot{}, false
	}
	if p.isStalled(object) {
		<-p.regular
		return slot{}, false
	}
	return slot{pool: p, object: object}, true
}

// tryAcquireStalled waits for a slot for a stalled object. It gives up after a while, because the
// object may respond again or regular slots may have become free.
func (p *SlotPool) tryAcquireStalled(ctx context.Context, object string) (slot, bool) {
	regular := p.regular
	if p.scarce() {
		regular = nil
	}
	select {
	case regular <- struct{}{}:
		return slot{pool: p, object: object}, true
	case p.slow <- struct{}{}:
		return slot{pool: p, object: object, slow: true}, true
	case <-time.After(StallAfter):
		return slot{}, false
	case <-ctx.Done():
		return slot{}, false
	}
}

func (s *slot) release() {
	if s.slow {
		<-s.pool.slow
	} else {
		<-s.pool.regular
	}
}

// stall frees the regular slot of a request that has received nothing for long, if slots are scarce and
// the delay is its object's alone. It returns false if the request must be cancelled for that.
func (s *slot) stall(bucketResponds func() bool) (goOn bool) {
	p := s.pool
	if s.slow {
		p.markStalled(s.object)
		return true
	}
	if !p.scarce() {
		return true
	}
	if !bucketResponds() {
		return true
	}
	p.markStalled(s.object)
	select {
	case p.slow <- struct{}{}:
		<-p.regular
		s.slow = true
		return true
	default:
		return p.waiting.Load() == 0
	}
}
