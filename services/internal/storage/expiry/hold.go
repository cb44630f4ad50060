package expiry

import (
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// maxHold bounds a hold, so that occasional disturbances do not keep a long TTL from ending.
	maxHold = 5 * time.Minute
	// minStep is the smallest step of the wall clock that starts a hold.
	minStep = 250 * time.Millisecond
)

// hold keeps TTLs from ending after an event that makes streams in use look unused: a stop of the
// cluster, an outage of the catalog, or a forward step of the wall clock. The brokers record their uses meanwhile.
type hold struct {
	mu      sync.Mutex
	failing bool      // The last call to the catalog failed.
	began   time.Time // The end of the last disturbance, or zero.

	// The last verified reading of the wall clock, and a monotonic time from before it was taken.
	wall meta.Micros
	read time.Time
}

// noteCatalog records whether the catalog has answered a call.
func (h *hold) noteCatalog(answered bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failing && answered {
		h.began = time.Now()
	}
	h.failing = !answered
}

// verifiedTime returns the wall clock's time if deadlines may end, and notices a step since the last call.
func (h *hold) verifiedTime(c Clock) (meta.Micros, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := time.Now()
	now, doubt := c.TimeForAge(0)
	if doubt != nil {
		return 0, doubt
	}
	isFirst := h.wall == 0 // All brokers may have been stopped until now.
	if isFirst || now-h.wall > micros(time.Since(h.read)+minStep) {
		h.began = before
	}
	h.wall, h.read = now, before
	return now, nil
}

// left returns how much longer the hold keeps a stream that one use would keep for life.
func (h *hold) left(life time.Duration) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(time.Until(h.began.Add(min(life, maxHold))), 0)
}
