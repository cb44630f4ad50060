//go:build !linux

package runner

import "time"

// timer sleeps for short times, as precisely as Go's timers do.
type timer struct{}

func (*timer) sharpen()              {}
func (*timer) sleep(d time.Duration) { time.Sleep(d) }
func (*timer) close()                {}
