package streamcache

import (
	"sync/atomic"
	"time"
)

// longestStep is the longest time between two calls of [Cache.NoteRunning] that is no pause. It is shorter
// than the two seconds for which a delete waits for this broker.
const longestStep = 1900 * time.Millisecond

// pauseDetector notices that the process has not run for a while, as after SIGSTOP.
// It misses a suspension of the machine during which the monotonic clock stands still.
type pauseDetector struct {
	lastRan atomic.Pointer[time.Time] // Nil before the first call of [Cache.NoteRunning].
}

func (d *pauseDetector) wasPaused() bool {
	last := d.lastRan.Load()
	return last != nil && time.Since(*last) > longestStep
}

// NoteRunning outdates all rows if the process was paused since the last call. Call it every second.
//
// A stream may have been deleted and created again during a pause, and the requests that have waited
// in the sockets are served before the watch of the catalog says so.
func (c *Cache) NoteRunning() {
	now := time.Now() // A pause from here on is left to the next call.
	if c.pauses.wasPaused() {
		for i := range c.updates { // Unlike Clear, this also reaches the rows that are being read.
			c.updates[i].Add(1)
		}
	}
	c.pauses.lastRan.Store(&now)
}
