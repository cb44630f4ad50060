package brokertest

import (
	"sync/atomic"
	"time"
)

// Month is 30 days.
const Month = 30 * 24 * time.Hour

// SkewedClock is the test's clock plus an offset.
type SkewedClock struct{ ahead atomic.Int64 }

// Now returns the skewed time.
func (c *SkewedClock) Now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// Set sets the offset.
func (c *SkewedClock) Set(d time.Duration) { c.ahead.Store(int64(d)) }
