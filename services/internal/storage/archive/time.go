package archive

import (
	"cmp"
	"time"

	"github.com/varve-io/varve/meta"
)

// moment is a reading of the monotonic clock. The zero value means "never".
type moment time.Duration

func (m moment) age(now moment) time.Duration { return time.Duration(now - m) }

// monotonic measures the time since the archiver was created.
type monotonic struct{ began time.Time }

func (c monotonic) now() moment { return moment(time.Since(c.began)) + 1 }

// momentOf converts an append time to a moment that is not in the future, or 0 for no time.
func (a *Archiver) momentOf(t meta.Micros) moment {
	if t == 0 {
		return 0
	}
	age := a.opts.Now().Sub(time.UnixMicro(int64(t)))
	return cmp.Or(a.clock.now()-moment(max(age, 0)), 1)
}
