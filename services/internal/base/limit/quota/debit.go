package quota

import "time"

// Debit charges n appended bytes to a client that is slowed down afterwards, by the returned time.
// It refuses them only if the namespace is so far over its rate that slowing down has not helped.
func (t *Tenant) Debit(n int64) (time.Duration, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.meters[BytesIn]
	if delay := m.delay(); delay > Patience && m.balance < -lenientBytes {
		return 0, t.throttled(BytesIn, delay)
	}
	m.take(n, 0)
	m.count(n)
	delay := m.delay()
	m.take(0, delay)
	return delay, nil
}
