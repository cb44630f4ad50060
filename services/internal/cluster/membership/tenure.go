package membership

import (
	"sync"
	"time"
)

// tenure is the period in which, by this broker's own clock, its registration cannot have expired.
type tenure struct {
	mu           sync.Mutex
	since, until time.Time
}

// begin starts a period with a new registration.
func (t *tenure) begin(until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.since, t.until = time.Now(), until
}

// extend records a renewal. One that comes after the end of the period starts another.
func (t *tenure) extend(until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now(); !now.Before(t.until) {
		t.since = now
	}
	if until.After(t.until) { // Renewals overlap.
		t.until = until
	}
}

func (t *tenure) covers(from time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !from.Before(t.since) && time.Now().Before(t.until)
}

// RegisteredSince reports whether the broker has certainly been registered from a time until now.
// If not, the other brokers may have left it out of an announcement.
func (r *Registry) RegisteredSince(from time.Time) bool { return r.tenure.covers(from) }
