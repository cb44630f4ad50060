//go:build linux

package main

import (
	"sync/atomic"
	"time"
)

// syncDelay is the time that every sync takes. A change also applies to the syncs that are waiting.
type syncDelay struct{ duration atomic.Int64 }

func (d *syncDelay) set(duration time.Duration) { d.duration.Store(int64(duration)) }

func (d *syncDelay) wait() {
	for began := time.Now(); time.Since(began) < time.Duration(d.duration.Load()); {
		time.Sleep(20 * time.Millisecond)
	}
}
