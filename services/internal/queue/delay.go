package queue

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/meta"
)

// retryDelay returns how long a record waits after its current attempt has failed.
func (m *machine) retryDelay(s *slot, how *Settlement) time.Duration {
	p := m.settings.Options.Policy
	if p.RetryMillis == 0 || how.UseBackoff == Off {
		return how.Duration
	}
	first := uint64(p.RetryMillis)
	most := cmp.Or(uint64(p.MaxRetryMillis), min(first<<8, uint64(MaxDelay.Milliseconds())))
	least := min(max(first, min(first<<min(s.failures, 32), most*2/3)), most) // The longest delays have jitter too.
	delay := millis(uint32(least + rand.NewPCG(s.serial, m.salt).Uint64()%(min(least/2, most-least)+1)))
	if how.UseBackoff == On {
		return delay
	}
	return max(delay, how.Duration)
}

// awaitsScan reports whether a record that is not in memory may be due.
func (m *machine) awaitsScan(now meta.Micros) bool {
	d, known := m.schedule.earliest()
	return !known && d.Time <= now+m.skew
}
