package budget

import (
	"container/list"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

const (
	// smallBytes is the size up to which a request may use the reserve.
	smallBytes = 64 << 10
	// grace is how long a request may take to arrive before it can be cut off for another.
	grace = 500 * time.Millisecond
	// longGrace replaces grace for a request that makes progress.
	longGrace = 5 * time.Second
	// patience is how long a request waits for memory, and poll how often it looks.
	patience, poll = 2 * time.Second, 10 * time.Millisecond
)

// Pool is the memory of all requests. The zero value is empty. It is safe for concurrent use.
type Pool struct {
	// Account is charged for everything in the pool, and no other pool uses it. It may be nil.
	Account *memory.Account

	used atomic.Int64

	mu       sync.Mutex
	arriving list.List // Of *Share, oldest first.
	freeing  int64     // The bytes of shares that are cut off but not yet released.
	waiting  int64     // The bytes of shares that wait for more.
}

// Load returns the bytes in use.
func (p *Pool) Load() int64 { return p.used.Load() }

// Share is the memory of one request, or of the current message of a session. The zero value
// holds nothing. One goroutine uses it.
type Share struct {
	held     atomic.Int64
	advanced atomic.Int64 // The time from since to the last call of Advance.
	progress atomic.Int64 // The same for Progress.

	// These fields are guarded by the pool's mutex, but for listed.
	listed  bool
	element *list.Element
	since   time.Time
	waited  time.Duration // For memory, since then. The client is not to blame for it.
	cut     func()
	blocked bool
	freeing int64 // Above 0 once the share is cut off.
}

// Held returns the bytes that the share holds.
func (s *Share) Held() int64 { return s.held.Load() }

// Advance notes that the client has sent or accepted more bytes. See [Pool.GrowOrReclaim].
func (s *Share) Advance() { s.advanced.Store(int64(time.Since(s.since))) }

// Progress notes that a large step of the request has arrived. A request that does so often gets more time.
func (s *Share) Progress() { s.progress.Store(int64(time.Since(s.since))) }

// Crowded reports whether more than half of a pool whose size is limit is in use.
func (p *Pool) Crowded(limit int64) bool { return p.used.Load() > p.lowered(limit)/2 }

// Grow adds n bytes to a share of a pool whose size is limit. It waits briefly if the pool is
// full, and then fails with a *meta.Throttled.
func (p *Pool) Grow(s *Share, n, limit int64) error {
	held := s.Held()
	if held+n > smallBytes {
		limit -= limit / 8
	}
	if p.TryGrow(s, n, limit) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	// If the waiting requests held everything, none of them could finish.
	if held+n <= limit && p.waiting+held <= p.lowered(limit)/2 {
		p.waiting, s.blocked = p.waiting+held, true
		began := time.Now()
		defer func() { p.waiting, s.blocked, s.waited = p.waiting-held, false, s.waited+time.Since(began) }()
		for s.freeing == 0 && time.Since(began) < patience {
			p.cutSlowest(p.lowered(limit)-n, false)
			p.mu.Unlock()
			time.Sleep(poll)
			p.mu.Lock()
			if p.TryGrow(s, n, limit) {
				s.Progress() // It could make none while it waited.
				return nil
			}
		}
	}
	return &meta.Throttled{RetryAfter: time.Second, Why: "the broker's memory for requests is full"}
}

// TryGrow is [Pool.Grow] without the wait and without the reserve. It reports whether the bytes fit.
func (p *Pool) TryGrow(s *Share, n, limit int64) bool {
	used := p.used.Add(n)
	if !p.admits(used, s.Held()+n, limit) {
		p.used.Add(-n)
		return false
	}
	s.held.Add(n)
	p.Account.Add(n)
	return true
}

// admits reports whether the pool may hold used bytes, of which one share holds own.
func (p *Pool) admits(used, own, limit int64) bool {
	lowered := p.lowered(limit)
	if used <= lowered {
		return true
	}
	// One request at a time may use the whole limit, so that a shortage makes no size impossible.
	return used <= limit && used-own <= lowered/2
}

// lowered reduces a limit in the proportion in which the account may hold less than its maximum.
func (p *Pool) lowered(limit int64) int64 {
	if limit == math.MaxInt64 {
		return limit
	}
	allowance, most := p.Account.Allowance(), p.Account.Max()
	if allowance >= most {
		return limit
	}
	return int64(float64(limit) * float64(allowance) / float64(most))
}

// GrowOrReclaim is [Pool.TryGrow] for a caller that will try again. If the bytes do not fit, it cuts
// off requests that have stalled. It spares those that advance, because many clients on one slow
// network would otherwise cut each other off, and none would finish.
func (p *Pool) GrowOrReclaim(s *Share, n, limit int64) bool {
	if p.TryGrow(s, n, limit) {
		return true
	}
	if s.Held()+n <= limit {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.cutSlowest(p.lowered(limit)-n, true)
	}
	return false
}

// cutSlowest cuts off requests until at most target bytes will be in use. The caller holds p.mu.
func (p *Pool) cutSlowest(target int64, onlyStalled bool) {
	for e := p.arriving.Front(); e != nil && p.used.Load()-p.freeing > target; {
		s, next := e.Value.(*Share), e.Next()
		age := time.Since(s.since)
		if age < grace {
			return
		}
		// Under load every large request takes long. Cutting off the oldest would then let none of them finish.
		progresses := age-time.Duration(s.progress.Load()) < grace && age-s.waited < longGrace
		spared := progresses || onlyStalled && age-time.Duration(s.advanced.Load()) < grace
		if held := s.Held(); !spared && !s.blocked && held > 0 && age-s.waited >= grace {
			p.arriving.Remove(e)
			s.element, s.freeing = nil, held
			p.freeing += held
			s.cut()
		}
		e = next
	}
}

// Arriving notes that a request waits for more bytes from its client. Until [Pool.Arrived] or
// [Pool.Release], the pool may call cut, which must not block and must make that wait fail.
func (p *Pool) Arriving(s *Share, cut func()) {
	if s.listed {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.listed, s.since, s.waited, s.cut, s.element = true, time.Now(), 0, cut, p.arriving.PushBack(s)
	s.advanced.Store(0)
	s.progress.Store(0)
}

// Arrived ends what [Pool.Arriving] began. It returns a *meta.Throttled if the request was cut off.
func (p *Pool) Arrived(s *Share) error {
	if !s.listed {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.element != nil {
		p.arriving.Remove(s.element)
		s.element = nil
	}
	if s.freeing > 0 {
		return &meta.Throttled{RetryAfter: time.Second, Why: "the request arrived too slowly while the broker's memory for requests was full"}
	}
	s.listed = false
	return nil
}

// Shrink returns all but n bytes of a share that has arrived.
func (p *Pool) Shrink(s *Share, n int64) {
	if held := s.Held(); n < held {
		s.held.Store(n)
		p.used.Add(n - held)
		p.Account.Add(n - held)
	}
}

// Release returns all bytes of a share, which can then be used again.
func (p *Pool) Release(s *Share) {
	if p.Arrived(s) != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.freeing -= s.freeing
		s.freeing, s.listed = 0, false
	}
	p.Shrink(s, 0)
}
