package job

import (
	"container/heap"
	"context"
	"fmt"
	"sync"
	"time"
)

// maxFailing is the number of failed items from which a queue keeps no further ones that were offered.
const maxFailing = 4096

// QueueOptions configure a [Queue]. Name and Workers are required.
type QueueOptions struct {
	Name Name
	// Workers is the most attempts at once. It is at least 2, so that an item that hangs stops no other.
	Workers int
	// Timeout bounds one attempt, unless it is 0.
	Timeout time.Duration
	// Retry schedules the next attempt at an item that has failed. Without it, such an item is dropped.
	Retry Backoff
	// Patience is as in [Periodic].
	Patience time.Duration
}

// Queue works on items, each of which is a task under a key. A key must be comparable, and appears in the log if its
// task fails. The queue accepts items before it runs, and is safe for concurrent use.
type Queue struct {
	opts    QueueOptions
	changed chan struct{}
	offers  chan struct{} // It has a token for each offered item that has not had an attempt.

	mu       sync.Mutex
	items    map[any]*item
	fresh    itemHeap // The items that wait and have not failed.
	failed   itemHeap
	running  int
	retrying int    // The part of running that has failed before.
	added    uint64 // It orders the items that are due at the same time.
}

// NewQueue returns an empty queue.
func NewQueue(opts QueueOptions) *Queue {
	opts.Workers = max(opts.Workers, 2)
	return &Queue{opts: opts, changed: make(chan struct{}, 1), offers: make(chan struct{}, opts.Workers), items: map[any]*item{}}
}

// Add queues a task. If the key is waiting, the task replaces the earlier one and keeps its back-off. If the key is
// being worked on, the task follows that attempt.
func (q *Queue) Add(key any, task Task) { q.AddAfter(key, 0, task) }

// AddAfter is [Queue.Add] for a task that must wait for a delay, unless the key is due earlier already.
func (q *Queue) AddAfter(key any, delay time.Duration, task Task) {
	q.mu.Lock()
	defer q.mu.Unlock()
	due := time.Now().Add(delay)
	it := q.items[key]
	switch {
	case it == nil:
		it = &item{key: key, due: due}
		q.items[key] = it
		q.push(it)
	case it.running && it.task == nil:
		it.due = due
	case it.streak.failures == 0 && due.Before(it.due):
		it.due = due
		if !it.running {
			heap.Fix(&q.fresh, it.index)
			Notify(q.changed)
		}
	}
	it.task = task
	it.offered = false
}

// Offer is [Queue.Add] for a caller that reads a long list, and will find the item again in its next pass. It waits
// while the workers are behind, and ignores a key that is being worked on. If thousands of items have failed, an
// offered one is dropped after its failure.
func (q *Queue) Offer(ctx context.Context, key any, task Task) error {
	select {
	case q.offers <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if it := q.items[key]; it != nil {
		if !it.running {
			it.task = task
		}
		<-q.offers
		return nil
	}
	it := &item{key: key, task: task, due: time.Now(), offered: true, hasToken: true}
	q.items[key] = it
	q.push(it)
	return nil
}

// Forget drops an item. An attempt that has begun goes on, and is not repeated.
func (q *Queue) Forget(key any) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch it := q.items[key]; {
	case it == nil:
	case it.running:
		it.task = nil
		it.forgotten = true
	default:
		q.remove(it)
		delete(q.items, key)
	}
}

// Len returns the number of items that wait or are being worked on.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

// Run works on the items until ctx ends. It returns nil, after all attempts have returned.
func (q *Queue) Run(ctx context.Context) error {
	progress := track(ctx, q.opts.Name, &Progress{
		patience: q.opts.Patience, backlog: q.Len, queue: q,
		idle: func() bool { return q.Len() == 0 }, dropsFailures: q.opts.Retry.First == 0,
	})
	defer progress.Close()
	var attempts sync.WaitGroup
	defer attempts.Wait()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for ctx.Err() == nil {
		it, task, wait := q.take()
		if it != nil {
			attempts.Go(func() { q.attempt(ctx, progress, it, task) })
			continue
		}
		var due <-chan time.Time
		if wait > 0 {
			timer.Reset(wait)
			due = timer.C
		}
		select {
		case <-due:
		case <-q.changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// take gives a worker to the next item. If there is none, it returns how long until one is due, or 0 if that is not known.
func (q *Queue) take() (_ *item, _ Task, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running == q.opts.Workers {
		return nil, nil, 0
	}
	candidates := []itemHeap{q.fresh}
	if q.retrying < q.opts.Workers/2 {
		candidates = append(candidates, q.failed)
	}
	for _, waiting := range candidates {
		if len(waiting) == 0 {
			continue
		}
		it := waiting[0]
		left := time.Until(it.due)
		if left <= 0 {
			return it, q.start(it), 0
		}
		if wait == 0 || left < wait {
			wait = left
		}
	}
	return nil, nil, wait
}

func (q *Queue) start(it *item) Task {
	q.remove(it)
	q.running++
	if it.streak.failures > 0 {
		q.retrying++
	}
	task := it.task
	it.task = nil
	it.running = true
	return task
}

func (q *Queue) attempt(ctx context.Context, progress *Progress, it *item, task Task) {
	bounded := ctx
	if q.opts.Timeout > 0 {
		var cancel context.CancelFunc
		bounded, cancel = context.WithTimeout(ctx, q.opts.Timeout)
		defer cancel()
	}
	progress.Begin()
	err := task(bounded)
	if err != nil {
		err = fmt.Errorf("%v: %w", it.key, err)
	}
	progress.End(ctx, err)
	drop := err != nil && q.overflows(it)
	if drop {
		Sleep(ctx, q.opts.Retry.First) // The item has no back-off of its own, so its worker waits instead.
	}
	if lasting := q.finish(it, task, err, drop); lasting {
		progress.Log(ctx, err)
	}
}

func (q *Queue) overflows(it *item) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return it.offered && len(q.failed) >= maxFailing
}

// finish frees the worker of an item, and queues the item again if it needs that. It reports whether a failure
// deserves a log line.
func (q *Queue) finish(it *item, task Task, err error, drop bool) (lasting bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	defer Notify(q.changed)
	q.running--
	if it.streak.failures > 0 {
		q.retrying--
	}
	it.running = false
	retry := err != nil && !drop && !it.forgotten && q.opts.Retry.First > 0
	it.forgotten = false
	if retry {
		var delay time.Duration
		delay, lasting = it.streak.fail(q.opts.Retry)
		it.due = time.Now().Add(delay)
		if it.task == nil {
			it.task = task
		}
	} else {
		it.streak = streak{}
		lasting = err != nil
	}
	if it.task == nil {
		delete(q.items, it.key)
	} else {
		q.push(it)
	}
	return lasting
}

func (q *Queue) heapOf(it *item) *itemHeap {
	if it.streak.failures > 0 {
		return &q.failed
	}
	return &q.fresh
}

func (q *Queue) push(it *item) {
	q.added++
	it.order = q.added
	heap.Push(q.heapOf(it), it)
	if it.index == 0 {
		Notify(q.changed)
	}
}

func (q *Queue) remove(it *item) {
	heap.Remove(q.heapOf(it), it.index)
	if it.hasToken {
		it.hasToken = false
		<-q.offers
	}
}
