package budget

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

const (
	// Copies is how often the bytes of a response are in memory: as they were loaded, and encoded.
	Copies = 2
	// freeResponse is the size up to which a response is not charged. The connection's buffers are larger.
	freeResponse = 16 << 10
	// stallAfter is how long a client may accept nothing before it can be cut off for another.
	stallAfter = time.Second
)

// ErrNoMemory refuses a load that has found no memory in time. Nothing was loaded.
var ErrNoMemory = &meta.Throttled{RetryAfter: time.Second, Why: "the broker's memory for responses is full"}

// Source says where a response is loaded from. Each has its own account, so that loads which wait for a slow
// bucket, leader or catalog do not hold up the others.
type Source int

// The sources.
const (
	Local   Source = iota // The broker's memory or log, or a reply that another broker has ready.
	Remote                // The bucket.
	Queue                 // A queue, on any broker.
	Catalog               // The catalog.
	sources
)

// Responses bounds the memory of the responses of one broker, from before they are loaded until their clients
// have accepted them. It is safe for concurrent use.
type Responses struct {
	accounts [sources]*memory.Account

	mu      sync.Mutex
	sending list.List          // Of *Response, oldest first.
	looked  [sources]time.Time // When cutStalled last found too few.
}

// NewResponses returns a bound that charges the accounts of a controller, which may be nil.
func NewResponses(c *memory.Controller) *Responses {
	return &Responses{accounts: [sources]*memory.Account{
		Local: c.Account(memory.Responses), Remote: c.Account(memory.RemoteResponses),
		Queue: c.Account(memory.Deliveries), Catalog: c.Account(memory.Listings),
	}}
}

// Response is the memory of one response, or of the current message of a session. Several goroutines may load
// parts of it, and one sends it.
type Response struct {
	all      *Responses
	held     [sources]atomic.Int64
	reserved atomic.Int64              // For the loads in progress.
	advanced atomic.Pointer[time.Time] // When the client last accepted bytes. Nil unless they are being sent.

	// The mutex of all guards these fields.
	element *list.Element
	cut     func()
	waiting *firstWait // Nil unless a part of the response waits for its first memory.
}

// firstWait is the wait of one part of a response, whose result the other parts share.
type firstWait struct {
	done chan struct{}
	err  error
}

type responseKey struct{}

// Begin returns a response, and a context in which [Reserve] charges it. The caller calls [Response.Release].
func (rs *Responses) Begin(ctx context.Context) (context.Context, *Response) {
	r := &Response{all: rs}
	return context.WithValue(ctx, responseKey{}, r), r
}

// Reservation is the memory for one load. The zero value holds nothing.
type Reservation struct {
	response *Response
	source   Source
	bytes    int64
}

// Reserve charges the most that a load is expected to take to the response of a context. It waits briefly if
// there is no memory, and then fails with [ErrNoMemory]. Otherwise the caller loads, and calls [Reservation.Keep].
//
// In a context without a response, nothing is charged.
func Reserve(ctx context.Context, source Source, bytes int64) (Reservation, error) {
	r, ok := ctx.Value(responseKey{}).(*Response)
	if !ok {
		return Reservation{}, nil
	}
	if bytes <= freeResponse {
		return Reservation{response: r, source: source}, nil
	}
	var err error
	if r.Held()+r.reserved.Load() > 0 {
		err = r.grow(source, bytes)
	} else if r.all.accounts[source].TryTake(bytes) {
		r.reserved.Add(bytes)
	} else {
		err = r.awaitFirst(ctx, source, bytes)
	}
	if err != nil {
		return Reservation{}, err
	}
	return Reservation{response: r, source: source, bytes: bytes}, nil
}

// grow reserves more for a response that has memory. It does not wait, because such responses would wait for
// each other. Instead it may exceed the allowance by a quarter, so that new responses cannot crowd it out, and
// by any amount while the others hold little.
func (r *Response) grow(source Source, bytes int64) error {
	account := r.all.accounts[source]
	used, allowance := account.Used(), account.Allowance()
	others := used - r.held[source].Load() - r.reserved.Load()
	if overdraft := used + bytes - allowance; overdraft > allowance/4 && others > allowance/4 {
		return ErrNoMemory
	}
	account.Add(bytes)
	r.reserved.Add(bytes)
	return nil
}

// awaitFirst reserves the first memory of a response. Only one of its parts waits, because the others would
// wait for the memory that this one keeps.
func (r *Response) awaitFirst(ctx context.Context, source Source, bytes int64) error {
	r.all.mu.Lock()
	wait, joins := r.waiting, r.waiting != nil
	if !joins {
		wait = &firstWait{done: make(chan struct{})}
		r.waiting = wait
	}
	r.all.mu.Unlock()
	if joins {
		<-wait.done
		if wait.err != nil {
			return ErrNoMemory
		}
		return r.grow(source, bytes)
	}
	defer close(wait.done)
	wait.err = r.all.await(ctx, source, bytes)
	if wait.err == nil {
		r.reserved.Add(bytes)
	}
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	r.waiting = nil
	return wait.err
}

// Keep ends a load. The response holds the given bytes until it is released, also if they are more than were reserved.
func (v Reservation) Keep(bytes int64) {
	if v.response == nil {
		return
	}
	if bytes <= freeResponse {
		bytes = 0
	}
	v.response.held[v.source].Add(bytes)
	v.response.reserved.Add(-v.bytes)
	v.response.all.accounts[v.source].Add(bytes - v.bytes)
}

// await takes bytes from an account, and meanwhile cuts off the stalled clients that hold it.
func (rs *Responses) await(ctx context.Context, source Source, bytes int64) error {
	waiting, cancel := context.WithTimeoutCause(ctx, patience, ErrNoMemory)
	defer cancel()
	// The first look spares the clients if others finish soon. The second finds those that had just begun.
	for _, delay := range [...]time.Duration{stallAfter / 4, stallAfter + stallAfter/4} {
		look := time.AfterFunc(delay, func() { rs.cutStalled(source, bytes) })
		defer look.Stop()
	}
	err := rs.accounts[source].Take(waiting, bytes)
	if errors.Is(err, context.DeadlineExceeded) {
		return ErrNoMemory // The client's time has run out, and it should learn why.
	}
	return err
}

// cutStalled cuts off the oldest stalled clients, until they hold the given bytes of a source.
func (rs *Responses) cutStalled(source Source, bytes int64) {
	var cuts []func()
	rs.mu.Lock()
	if time.Since(rs.looked[source]) < stallAfter/10 { // Thousands of waiters must not all go through the list.
		rs.mu.Unlock()
		return
	}
	for e := rs.sending.Front(); e != nil && bytes > 0; {
		r, next := e.Value.(*Response), e.Next()
		if held := r.held[source].Load(); held > 0 && time.Since(*r.advanced.Load()) >= stallAfter {
			rs.sending.Remove(e)
			r.element = nil
			cuts = append(cuts, r.cut)
			bytes -= held
		}
		e = next
	}
	if bytes > 0 {
		rs.looked[source] = time.Now()
	}
	rs.mu.Unlock()
	for _, cut := range cuts {
		cut()
	}
}

// Held returns the bytes that the response holds.
func (r *Response) Held() (bytes int64) {
	for source := range sources {
		bytes += r.held[source].Load()
	}
	return bytes
}

// Sending makes the response hold at least the given bytes, which covers what was loaded without a reservation.
// Until [Response.Release], cut may be called if the client stalls while others need the memory. It must make
// the sending fail.
func (r *Response) Sending(bytes int64, cut func()) {
	Reservation{response: r}.Keep(bytes - r.Held())
	if r.Held() == 0 {
		return
	}
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	r.advanced.Store(new(time.Now()))
	if r.element == nil {
		r.cut = cut
		r.element = r.all.sending.PushBack(r)
	}
}

// Advance notes that the client has accepted more bytes.
func (r *Response) Advance() {
	if r.advanced.Load() != nil {
		r.advanced.Store(new(time.Now()))
	}
}

// Contended reports whether the response holds memory of an account that is more than half full. Its sender
// should then call [Response.Advance] after small steps, so that a slow client does not look stalled.
func (r *Response) Contended() bool {
	for source, account := range r.all.accounts {
		if r.held[source].Load() > 0 && account.Used() > account.Allowance()/2 {
			return true
		}
	}
	return false
}

// Sent ends what [Response.Sending] began, for a response that keeps its memory for its next part.
func (r *Response) Sent() {
	if r.advanced.Load() == nil {
		return
	}
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	if r.element != nil {
		r.all.sending.Remove(r.element)
		r.element = nil
	}
	r.advanced.Store(nil)
}

// Release gives back what the response holds. A session can then use it for its next message.
func (r *Response) Release() {
	r.Sent()
	for source, account := range r.all.accounts {
		account.Add(-r.held[source].Swap(0))
	}
}
