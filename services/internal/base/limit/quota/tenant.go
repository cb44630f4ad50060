package quota

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// Resource is something that a quota limits.
type Resource int

// The resources. Brokers exchange them in this order.
const (
	Streams Resource = iota
	StoredBytes
	Connections
	BytesIn
	BytesOut
	Requests
	Creations
	Shards
	Queues
	Names
	// NumResources is the length of a table that is indexed by resource.
	NumResources
)

// String returns the name of a resource in metrics and in the API.
func (r Resource) String() string {
	return [NumResources]string{"streams", "stored_bytes", "connections", "bytes_in", "bytes_out", "requests", "creations", "shards", "queues", "names"}[r]
}

func (r Resource) isRate() bool { return BytesIn <= r && r <= Creations }

// Of returns the field of a quota that limits the resource.
func (r Resource) Of(q *catalog.Quota) *uint64 {
	return [NumResources]*uint64{&q.Streams, &q.StoredBytes, &q.Connections, &q.BytesIn, &q.BytesOut, &q.Requests, &q.Creations, &q.Shards, &q.Queues, &q.Names}[r]
}

// Usage is a tenant's use of one resource on one broker.
type Usage struct {
	Current          float64 // An amount, or for a rate the recent average per second.
	Total            uint64  // Only for rates.
	Delayed, Refused uint64  // Numbers of requests.
}

// averaged is the time constant of the average rates.
const averaged = 5 * time.Second

// meter is the state of one resource.
type meter struct {
	Usage
	limit     uint64
	balance   float64   // Tokens of a rate. It is negative in debt.
	updated   time.Time // Of balance and Current.
	refusedAt time.Time // When a request was last refused for this rate.
}

// advance brings a rate up to date.
func (m *meter) advance() {
	now := time.Now()
	elapsed := now.Sub(m.updated).Seconds()
	m.balance = min(m.balance+elapsed*float64(m.limit), float64(m.limit))
	m.Current *= math.Exp(-elapsed / averaged.Seconds())
	m.updated = now
}

// setRate changes the limit of a rate. One that had no limit starts full.
func (m *meter) setRate(limit uint64) {
	if m.advance(); m.limit == 0 {
		m.balance = float64(limit)
	}
	m.limit = limit
}

// delay returns the time until a rate has one token.
func (m *meter) delay() time.Duration {
	if m.advance(); m.limit == 0 || m.balance >= 1 {
		return 0
	}
	return time.Duration((1 - m.balance) / float64(m.limit) * float64(time.Second))
}

func (m *meter) take(n int64, delay time.Duration) {
	if m.limit > 0 {
		m.balance -= float64(n)
	}
	if delay > 0 {
		m.Delayed++
	}
}

func (m *meter) count(n int64) {
	m.Total += uint64(n)
	m.Current += float64(n) / averaged.Seconds()
}

// Tenant is the use of one broker by one namespace that has a quota. It is safe for concurrent use.
type Tenant struct {
	name    string
	measure func(*Tenant) // It queues a measurement.
	gauge   *gauge

	mu          sync.Mutex
	meters      [NumResources]meter
	lookups     meter          // Paces lookups at the rate of requests, apart from all other requests.
	connections map[string]int // The number of calls in progress on each connection.
	storage     storage
}

func (t *Tenant) setQuota(q catalog.Quota) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q.StoredBytes == 0 || t.meters[StoredBytes].limit == 0 {
		t.storage.forget() // Appends are not added up while there is no limit.
	}
	for r := range NumResources {
		if m, limit := &t.meters[r], *r.Of(&q); r.isRate() {
			m.setRate(limit)
		} else {
			m.limit = limit
		}
	}
	t.lookups.setRate(q.Requests)
}

// Limit returns the limit on a resource, or 0 if there is none. The tenant may be nil.
func (t *Tenant) Limit(r Resource) uint64 {
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.meters[r].limit
}

// Usage returns the use of each resource. The tenant may be nil.
func (t *Tenant) Usage() (out [NumResources]Usage) {
	if t == nil {
		return out
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for r := range NumResources {
		if r.isRate() {
			t.meters[r].advance()
		}
		out[r] = t.meters[r].Usage
	}
	out[Connections].Current = float64(len(t.connections))
	out[StoredBytes].Current = float64(t.storage.measured + t.storage.added)
	return out
}

// Refused counts an error if it is the catalog's refusal of more rows. The tenant may be nil.
func (t *Tenant) Refused(err error) {
	exceeded, ok := errors.AsType[*catalog.QuotaExceeded](err)
	if !ok || t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for r := range NumResources {
		if strings.HasSuffix(exceeded.Limit, " "+r.String()) {
			t.meters[r].Refused++
		}
	}
}

// reserve takes a charge and returns how long the caller must wait before it proceeds. If that is
// longer than patience, it takes nothing and returns a *meta.Throttled.
func (t *Tenant) reserve(ch charge, patience time.Duration) (time.Duration, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delay := t.meters[ch.resource].delay()
	if ch.lookup {
		delay = t.lookups.delay()
	}
	if delay > patience {
		return 0, t.throttled(ch.resource, delay)
	}
	t.take(ch, ch.n, delay)
	return delay, nil
}

// take takes n from the rates that a charge counts toward. The caller holds t.mu.
func (t *Tenant) take(ch charge, n int64, delay time.Duration) {
	t.meters[ch.resource].take(n, delay)
	if ch.lookup {
		t.lookups.take(n, 0)
	}
}

// throttled counts a refusal and returns its error. The caller holds t.mu.
func (t *Tenant) throttled(r Resource, delay time.Duration) error {
	m := &t.meters[r]
	m.Refused++
	m.refusedAt = time.Now()
	limit := fmt.Sprintf("%d %s", m.limit, r)
	switch r {
	case BytesIn:
		limit = unit.Size(int64(m.limit)) + " appended"
	case BytesOut:
		limit = unit.Size(int64(m.limit)) + " read"
	}
	return &meta.Throttled{RetryAfter: max(delay, time.Millisecond), Why: fmt.Sprintf("namespace %s exceeds its quota of %s per second", t.name, limit)}
}

// Charge takes n of a rate for work that is already done. It returns how long the caller should
// wait before it does more.
func (t *Tenant) Charge(r Resource, n int64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.meters[r]
	m.advance()
	m.take(n, 0)
	m.count(n)
	delay := m.delay()
	m.take(0, delay)
	return delay
}

// Patience is the longest time that a request is slowed before it is refused instead.
const Patience = time.Second

// The debt up to which a session's batch that cannot be sent again is still accepted. It exceeds
// what a few sessions have in flight, so a client that waits for its answers is only slowed.
const lenientBytes, lenientRequests = 32 << 20, 1024

// Batch charges one batch of an append session, as a request and as n bytes. It never waits: the
// caller appends the batch at once and delays the answer by the returned time. A batch that the
// client can safely send again is repeatable.
func (t *Tenant) Batch(n int64, patience time.Duration, repeatable bool) (time.Duration, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	bytes, requests := &t.meters[BytesIn], &t.meters[Requests]
	forBytes, forRequests := bytes.delay(), requests.delay()
	switch {
	case forBytes > patience && (repeatable || bytes.balance < -lenientBytes):
		return 0, t.throttled(BytesIn, forBytes)
	case forRequests > patience && (repeatable || requests.balance < -lenientRequests):
		return 0, t.throttled(Requests, forRequests)
	}
	bytes.take(n, forBytes)
	bytes.count(n)
	requests.take(1, forRequests)
	requests.count(1)
	return max(forBytes, forRequests), nil
}

// InFlight returns how many unanswered batches a new append session should allow itself, at most
// the given number. A client sends all of them again after a refusal, so a namespace that was
// refused lately gets only as many as its rates can take. The tenant may be nil.
func (t *Tenant) InFlight(most uint64) uint64 {
	if t == nil {
		return most
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// A batch of the usual size is a quarter of a megabyte, so both allow a quarter of a second.
	for r, perBatch := range map[Resource]uint64{BytesIn: 1 << 20, Requests: 4} {
		if m := &t.meters[r]; m.limit > 0 && time.Since(m.refusedAt) < time.Minute {
			most = min(most, max(1, m.limit/perBatch))
		}
	}
	return most
}

// connect counts a call on a connection.
func (t *Tenant) connect(connection string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.meters[Connections]
	if m.limit > 0 && t.connections[connection] == 0 && uint64(len(t.connections)) >= m.limit {
		m.Refused++
		return meta.Errorf(meta.ErrExhausted, "namespace %s has reached its quota of %d connections on this broker: close a client, or have the quota raised with `varve quota set`", t.name, m.limit)
	}
	t.connections[connection]++
	return nil
}

func (t *Tenant) disconnect(connection string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.connections[connection]--; t.connections[connection] == 0 {
		delete(t.connections, connection)
	}
}
