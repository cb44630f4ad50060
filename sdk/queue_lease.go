package sdk

import (
	"context"
	"errors"
	"sync"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file has the part of a worker that keeps its leases, or gives them back.

// maxQueued is how long a job may wait for a handler before it is released to other workers.
const maxQueued = time.Second

// heldJob is the lease of a job that is not settled yet.
type heldJob struct {
	renewed  time.Time // When the response with the lease, or with its last extension, arrived.
	extendAt time.Time
	startBy  time.Time
	lost     bool
	cancel   context.CancelCauseFunc // Nil before the handler starts.
	overdue  *time.Timer             // Abandons the handler. It may be nil.
}

func (w *worker) hold(jobs []*Job) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for _, j := range jobs {
		w.held[j] = &heldJob{renewed: now, extendAt: now.Add(j.Lease / 3), startBy: now.Add(maxQueued)}
	}
	w.active += len(jobs)
	w.counted += len(jobs)
	wakeWorker(w.leased)
}

// extendLeases extends each lease after a third of its time, and releases the jobs that wait for
// too long, until ctx ends.
func (w *worker) extendLeases(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	for {
		due, late, next := w.dueLeases()
		for _, jobs := range byShard(due) { // A shard that hangs must not cost the leases of the others.
			requests.Go(func() { w.extend(ctx, jobs) })
		}
		if len(late) > 0 {
			requests.Go(func() { w.release(ctx, late) })
		}
		select {
		case <-time.After(next):
		case <-w.leased:
		case <-ctx.Done():
			return
		}
	}
}

// byShard groups jobs by the shard that has leased them. Redriven jobs have a shard of their own.
func byShard(jobs []*Job) map[int][]*Job {
	groups := map[int][]*Job{}
	for _, j := range jobs {
		shard := int(j.Shard)
		if j.Redriven {
			shard = -1
		}
		groups[shard] = append(groups[shard], j)
	}
	return groups
}

// dueLeases returns the jobs to extend and to release now, and the time until the next is due.
func (w *worker) dueLeases() (due, late []*Job, next time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, next := time.Now(), time.Hour
	for j, h := range w.held {
		switch queued := h.cancel == nil && !j.Alone; {
		case h.lost:
			continue
		case queued && !now.Before(h.startBy):
			late, h.lost = append(late, j), true
			w.perJob = 0 // Nothing is leased ahead until a handler has finished.
			continue
		case queued:
			next = min(next, h.startBy.Sub(now))
		}
		if h.extendAt.Sub(now) <= j.Lease/12 { // Leases that are nearly due share the request.
			due, h.extendAt = append(due, j), now.Add(j.Lease/3)
		}
		next = min(next, h.extendAt.Sub(now))
	}
	return due, late, next
}

// release returns jobs that no handler has started, also if ctx has ended. After a failure their leases expire.
func (w *worker) release(ctx context.Context, jobs []*Job) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopGrace)
	defer cancel()
	w.queue.nack(ctx, jobs, &varvev1.NackRequest{Release: true})
}

func (w *worker) extend(ctx context.Context, jobs []*Job) {
	ctx, cancel := context.WithTimeout(ctx, max(jobs[0].Lease, time.Second))
	defer cancel()
	// The lease is named, because the queue's setting may have been shortened since.
	outcomes := w.queue.extend(ctx, jobs, jobs[0].Lease)
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, err := range outcomes {
		switch h := w.held[jobs[i]]; {
		case h == nil, h.lost:
		case err == nil:
			h.renewed = time.Now()
		case !errors.Is(err, ErrStaleReceipt) && time.Since(h.renewed) < jobs[i].Lease:
		case h.cancel == nil:
			h.lost = true
		default:
			// Another worker may have the job by now. But a new leader starts the lease again, so the extensions
			// continue until the server refuses one.
			h.cancel(ErrStaleReceipt)
			h.lost = errors.Is(err, ErrStaleReceipt)
			if h.lost && h.overdue != nil && jobs[i].Timeout == 0 {
				h.overdue.Reset(lostGrace)
			}
		}
	}
}
