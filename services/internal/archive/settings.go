package archive

import (
	"context"
	"sync"
	"time"
)

const (
	// settingsAge is how long a stream's settings are used before they are read again.
	settingsAge = time.Minute
	// settingsPause is the time between two such reads.
	settingsPause = time.Second / 64
)

// staleSettings queues the shards whose stream's settings are to be read again. Neither the scheduler
// nor a shared round waits for the catalog, so its outage delays neither.
type staleSettings struct {
	ready chan struct{}

	mu    sync.Mutex
	queue []*Tracker
}

func (q *staleSettings) push(t *Tracker) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, t)
	signal(q.ready)
}

func (q *staleSettings) take() (all []*Tracker) {
	q.mu.Lock()
	defer q.mu.Unlock()
	all, q.queue = q.queue, nil
	return all
}

// queueIfStale has the stream's settings read again if they are old and the shard has something to archive.
func (t *Tracker) queueIfStale(now moment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.read != 0 && t.dirty != 0 && t.read.age(now) >= settingsAge && !t.has(flagStale) {
		t.set(flagStale, true)
		t.a.stale.push(t)
	}
}

// dequeueStale reports whether a queued shard still needs its settings read. It counts them as read,
// so that a failure is not retried at once.
func (t *Tracker) dequeueStale(now moment) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(flagStale, false)
	if t.has(flagEnded) || t.read.age(now) < settingsAge {
		return false
	}
	t.read = now
	return true
}

// refreshSettings reads the settings of the queued shards, in order.
func (a *Archiver) refreshSettings(ctx context.Context) error {
	for {
		select {
		case <-a.stale.ready:
		case <-ctx.Done():
			return nil
		}
		for _, t := range a.stale.take() {
			if ctx.Err() == nil && t.dequeueStale(a.clock.now()) {
				_, _, _ = a.readStream(ctx, t.shard.ID().Stream) // The previous settings stay in effect.
				sleep(ctx, settingsPause)
			}
		}
	}
}
