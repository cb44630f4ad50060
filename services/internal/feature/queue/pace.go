package queue

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has a queue's rate limit. The leader of the first shard hands out the permits of all.

// permitBatch is the longest time whose permits a shard gets at once.
const permitBatch = 100 * time.Millisecond

// permits allow some deliveries between two times.
type permits struct {
	count       int
	from, until meta.Micros
}

// notBefore returns the time before which the machine leases nothing.
func (m *machine) notBefore(now meta.Micros) meta.Micros {
	return max(m.permits.from, m.outage.notBefore(now))
}

// permitted reports whether the rate limit allows another lease.
func (m *machine) permitted(now meta.Micros) bool {
	return m.settings.Options.Policy.Rate == 0 || m.permits.count > 0 && now < m.permits.until
}

// interval returns the time that n deliveries take at the rate limit.
func (m *machine) interval(n int) meta.Micros {
	if rate := m.settings.Options.Policy.Rate; rate > 0 {
		return meta.Micros(float64(n)*1e6/rate + 0.5)
	}
	return 0
}

// grant reserves up to n deliveries, and returns how long the caller must wait before it makes them.
func (m *machine) grant(now meta.Micros, n int) (int, time.Duration) {
	n = max(min(n, int(m.settings.Options.Policy.Rate*permitBatch.Seconds())), 1)
	from := max(m.granted, now-max(micros(permitBatch)-m.interval(n), 0)) // A caller that is a little late loses nothing.
	m.granted = from + m.interval(n)
	return n, time.Duration(max(from-now, 0)) * time.Microsecond
}

// grant implements [PermitRequest].
func (l *lane) grant(n int) PermitResult {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, wait := l.machine.grant(l.now(), n)
	return PermitResult{Count: n, Wait: wait}
}

// askPermits gets up to n permits. They expire, or shards could save them up for a burst.
func (l *lane) askPermits(ctx context.Context, n int) error {
	reply, err := Ask(ctx, l.service.poll, l.queue, l.queue.shard(0), PermitRequest{Limit: n})
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	// The first shard may still have had a lower limit. The wait is then shortened to what the new one can cause.
	m := l.machine
	from := l.now() + min(micros(reply.Result.Wait), 1024*m.interval(reply.Result.Count))
	m.permits = permits{count: reply.Result.Count, from: from, until: from + max(m.interval(1), micros(time.Second))}
	return nil
}
