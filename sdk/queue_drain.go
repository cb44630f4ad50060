package sdk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file implements [WorkOptions.Drain].

const (
	// drainPoll is how often an idle worker asks whether jobs are still pending.
	drainPoll = time.Second
	// probingPoll is the pause after a worker whose jobs fail has asked whether the queue probes.
	probingPoll = 10 * time.Second
)

// jobPlace identifies a job through all its attempts.
type jobPlace struct {
	shard  uint32
	offset uint64
}

// noteResult reports whether an attempt was progress, which a repeated postponement is not. w.mu is held.
func (w *worker) noteResult(j *Job, result error) bool {
	place := jobPlace{j.Shard, j.Offset}
	v, decided := errors.AsType[*verdict](result)
	if !decided || !v.postpone {
		delete(w.postponed, place)
		return true
	}
	repeated := w.postponed[place]
	w.postponed[place] = true
	return !repeated
}

// onlyPostpones reports whether the worker has had nothing but postponed jobs for the time of Idle.
func (w *worker) onlyPostpones() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for j := range w.held {
		if !w.postponed[jobPlace{j.Shard, j.Offset}] {
			return false
		}
	}
	return len(w.postponed) > 0 && time.Since(w.lastJob) >= w.Idle
}

// pending reports whether an idle worker should wait for more jobs.
func (w *worker) pending(ctx context.Context) (bool, error) {
	if !w.Drain {
		return false, nil
	}
	w.await(ctx, func() bool { return len(w.held)+w.active == 0 })
	idle := w.idle()
	if idle < w.Idle {
		return true, nil
	}
	d, err := w.describe(ctx)
	if errors.Is(err, ErrNotFound) || d.GetSettings().GetPaused() {
		return false, nil
	}
	// A lease that outlasts this has been extended, so its worker is running.
	mayExpire := idle <= d.GetSettings().GetLease().AsDuration()+drainPoll
	var waiting []*varvev1.QueueShard
	for _, s := range append(d.GetShards(), d.GetRedriven()) {
		var later uint64
		if s.GetNextDueTime().AsTime().After(time.Now()) {
			later = s.GetScheduled()
		}
		if s.GetLeased() > 0 && mayExpire {
			return true, nil
		} else if s.GetBacklog() > s.GetLeased()+s.GetDying()+later {
			waiting = append(waiting, s)
		}
	}
	return len(waiting) > 0 && !w.allPostponed(waiting, d.GetSettings()), err
}

// allPostponed reports whether the waiting jobs of some shards are postponed, or are held up by postponed ones.
func (w *worker) allPostponed(shards []*varvev1.QueueShard, settings *varvev1.QueueSettings) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	var ready, retrying uint64
	postponed := len(w.postponed) > 0
	for _, s := range shards {
		ready, retrying = ready+s.GetReady(), retrying+s.GetRetrying()
		postponed = postponed || s.GetDelayed() > s.GetScheduled()
	}
	if retrying > 0 || slices.ContainsFunc(shards, isProbing) {
		w.lastRetry = now
		return false
	}
	// Ready jobs are held up if they have had the time to arrive.
	patience := 2 * drainPoll.Seconds()
	if rate := settings.GetRateLimit(); rate > 0 {
		patience += 2 / rate
	}
	return postponed && (ready == 0 || min(now.Sub(w.lastJob), now.Sub(w.lastRetry)).Seconds() > patience)
}

func isProbing(s *varvev1.QueueShard) bool { return s.GetProbingUntil() != nil }

// watchProbing describes the queue after failures, because probes can keep a worker from becoming idle.
func (w *worker) watchProbing(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-w.failed:
			_ = sleep(ctx, drainPoll) // Probing begins only after several failures.
			_, _ = w.describe(ctx)    // An error that matters also ends a receive.
			_ = sleep(ctx, probingPoll)
		case <-ctx.Done():
		}
	}
}

// describe describes the queue, and tells OnError if it has begun to probe.
func (w *worker) describe(ctx context.Context) (*varvev1.DescribeQueueResponse, error) {
	d, err := w.queue.Describe(ctx)
	shards := append(d.GetShards(), d.GetRedriven())
	i := slices.IndexFunc(shards, isProbing)
	w.mu.Lock()
	known := w.probing
	w.probing = i >= 0
	w.mu.Unlock()
	if i >= 0 && !known {
		w.OnError(fmt.Errorf("all recent jobs have failed, so the queue only probes and counts no attempts until one succeeds, or until its outage grace period ends at %s",
			shards[i].GetProbingUntil().AsTime().Local().Format(time.RFC3339)))
	}
	return d, err
}
