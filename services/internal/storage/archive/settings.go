package archive

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// settingsAge is how long a stream's settings are used before they are read again after a change.
	settingsAge = time.Minute
	// settingsPause is the time between two such reads.
	settingsPause = time.Second / 64
	// settingsConfirmed is how long settings count as current for removing records.
	settingsConfirmed = time.Second
)

// staleSettings queues the shards whose stream's settings are to be read again. Neither the scheduler
// nor a shared round waits for the catalog, so its outage delays neither.
type staleSettings struct {
	ready   chan struct{}
	retryAt atomic.Int64 // the moment before which [round.confirmSettings] does not read the catalog
	trusted atomic.Int64 // settings that a shard took at this moment or later have missed no change

	mu    sync.Mutex
	queue []*Tracker
}

func (q *staleSettings) push(t *Tracker) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, t)
	job.Notify(q.ready)
}

func (q *staleSettings) take() (all []*Tracker) {
	q.mu.Lock()
	defer q.mu.Unlock()
	all, q.queue = q.queue, nil
	return all
}

// SettingsChanged says that the settings of some stream or namespace have changed. A read that was under way
// may still give a shard the earlier ones, so those that arrive within settingsAge are checked again too.
func (a *Archiver) SettingsChanged() {
	a.stale.trusted.Store(int64(a.clock.now() + moment(settingsAge)))
}

// queueIfStale has the stream's settings read again if they may have missed a change and the shard has
// something to archive.
func (t *Tracker) queueIfStale(now moment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	doubtful := t.read != 0 && int64(t.read) < t.a.stale.trusted.Load()
	if doubtful && t.dirty != 0 && t.read.age(now) >= settingsAge && !t.has(flagStale) {
		t.set(flagStale, true)
		t.a.stale.push(t)
	}
}

// dequeueStale reports whether a queued shard still needs its settings read. It counts them as read,
// so that a failure is not retried at once, but not as confirmed.
func (t *Tracker) dequeueStale(now moment) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(flagStale, false)
	if t.has(flagEnded) || t.read.age(now) < settingsAge {
		return false
	}
	t.read = now - moment(settingsConfirmed)
	return true
}

// refreshSettings reads the settings of the queued shards, in order.
func (a *Archiver) refreshSettings(ctx context.Context) error {
	for _, t := range a.stale.take() {
		if ctx.Err() == nil && t.dequeueStale(a.clock.now()) {
			_, _, _ = a.readStream(ctx, t.shard.ID().Stream) // The previous settings stay in effect.
			job.Sleep(ctx, settingsPause)
		}
	}
	return nil
}

// confirmSettings reports whether the shard's settings are current, so that records may be removed
// by them. It reads them again, because a shared round does not, and another broker may have
// lengthened the retention. If that fails, the shard tries again later, and no shard waits for the
// catalog until settingsAge has passed.
func (r *round) confirmSettings(ctx context.Context) bool {
	r.t.mu.Lock()
	read := r.t.read
	r.t.mu.Unlock()
	now := r.a.clock.now()
	if read.age(now) < settingsConfirmed {
		return true
	}
	if int64(now) >= r.a.stale.retryAt.Load() {
		_, _, err := r.a.readStream(ctx, r.id.Stream)
		if err == nil {
			return true
		}
		if ctx.Err() == nil && !errors.Is(err, meta.ErrNotFound) {
			r.a.stale.retryAt.Store(int64(r.a.clock.now() + moment(settingsAge)))
			r.a.opts.Logger.Warn("removing expired records is delayed, because a stream's settings cannot be read", "shard", r.id.String(), "error", err)
		}
	}
	r.delayed = true
	r.t.expireAfter(settingsAge)
	return false
}

// suspended reports whether a restore or a recovery has suspended all retention until an operator confirms the settings.
func (r *round) suspended(ctx context.Context) bool {
	recovered := r.a.opts.Recovered != nil && r.a.opts.Recovered()
	if r.a.opts.Store.Ownership().Generation() <= 1 && !recovered {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, settingsConfirmed)
	defer cancel()
	if why, err := r.a.opts.Catalog.Restore().Unconfirmed(ctx); err == nil && why == "" {
		return false
	}
	r.delayed = true
	r.t.expireAfter(settingsAge)
	return true
}
