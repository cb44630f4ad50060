package archive

import (
	"context"
	"iter"
	"time"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/job"
)

// The entries of a slow shard are scattered over the log, and each takes a read of its own. Many
// such shards are due together, so their slices would take all processors for a moment.
const (
	spreadFrom  = 1024 // entries of a slice before the first pause
	spreadStep  = 256  // entries between two pauses
	spreadPause = 75 * time.Millisecond
	// maxSpread bounds the pauses of a slice. It is well below maxPackLinger and overdueEvery.
	maxSpread = 3 * time.Second
)

// spreadPauses returns how often a slice may pause. The segment age limits what a restore loses, so
// the pauses add at most a tenth to it.
func spreadPauses(segmentAge time.Duration) int {
	return int(min(maxSpread, segmentAge/10) / spreadPause)
}

// spread is [throttle] for the reading of a slice, whose cost depends on the number of its entries.
// It calls pause a limited number of times, and only if the log has grown since the last call began.
func spread(entries iter.Seq2[entry.Entry, error], pauses int, appended func() int64, pause func()) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		logged, read, left := appended(), 0, pauses
		for e, err := range entries {
			if !yield(e, err) {
				return
			}
			read++
			if read < spreadFrom || read%spreadStep != 0 || left == 0 {
				continue
			}
			if now := appended(); now > logged {
				logged = now
				left--
				pause()
			}
		}
	}
}

// pauseSlice waits for spreadPause, unless something waits for this slice or for its pack.
func (r *round) pauseSlice(ctx context.Context) {
	a := r.a
	if !r.shared || r.awaited || r.urgent() {
		return
	}
	if a.shared.blocked.Load() || a.shared.recentlyAwaited(a.clock.now()) {
		return
	}
	r.task.progress.Add(1) // A pause is not a stall.
	a.packer.linger()
	job.Sleep(ctx, spreadPause)
}

// noteAwaited ends the pauses of all slices, because a client may wait for the pack that they keep open.
func (s *sharedSchedule) noteAwaited(now moment) {
	s.noPauseUntil.Store(int64(now + moment(maxSpread)))
}

func (s *sharedSchedule) recentlyAwaited(now moment) bool { return now < moment(s.noPauseUntil.Load()) }

// linger keeps the open pack waiting for a slice that pauses, so that pauses add no requests.
func (p *packer) linger() {
	now := p.a.clock.now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open.members) > 0 {
		p.open.last = now
	}
}
