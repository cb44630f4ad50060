package archive

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/tiering"
)

// laneID names a group of upload slots with a queue of its own. Large uploads are limited
// by bandwidth and small ones by round trips. Shards whose last round failed use the retry
// lanes, so they never take a slot from a healthy shard.
type laneID uint8

const (
	laneLarge laneID = iota
	laneSmall
	laneLargeRetry
	laneSmallRetry
	laneLargeMerge
	laneSmallMerge
	lanePack    // uploads of packs
	laneSlice   // shared rounds until their slice is with the packer
	laneConfirm // shared rounds after the upload of their pack
	laneCount
)

// uploads reports whether a lane's tasks hold connections and buffers. The others mostly wait for the log.
func (id laneID) uploads() bool { return id < laneSlice }

const (
	// stallAfter is how long a task may go without progress before it loses its slots.
	stallAfter = 500 * time.Millisecond
	// hungAfter is that time for an upload while the bucket is not known to answer others promptly.
	hungAfter = 45 * time.Second
	// promptFor is how long the result of a probe is valid.
	promptFor = 2 * time.Second
	// overdueEvery is how long a stall lasts before it counts as a failure, and again.
	overdueEvery = 10 * time.Second
	// maxStalled bounds the uploads of stalled tasks, and with them memory and connections.
	maxStalled = 128
	// protectedStalled is how many of the oldest stalled tasks are never cancelled, so that
	// some work completes on a store that is slow for everything.
	protectedStalled = 32
	// sliceSlots is how many shared rounds commit their marks, and how many their confirmations,
	// at once. They share the log's syncs.
	sliceSlots = 512
)

var errEvicted = errors.New("the upload made no progress and was cancelled to make way for others")

// uploadTask is an archive round or a part of one, a merge, or the upload of a pack.
type uploadTask struct {
	lane     laneID
	rank     moment // Lower ranks leave the queue first.
	failures int    // Stalled tasks with more failures are cancelled first.
	run      func(context.Context)
	overdue  func(idle time.Duration) // Called during a long stall; may be nil.
	yielded  func()                   // Called when the task stalls or ends; may be nil.

	progress  atomic.Uint64
	stalled   atomic.Bool
	yieldedAt atomic.Int64 // the moment at which yielded was last called, for the gate

	// The pool's lock guards the rest.
	index      int // in the queue, or -1
	slots      int
	seen       uint64 // progress at the last inspection
	advanced   time.Time
	reportedAt time.Time
	cancel     context.CancelCauseFunc
}

// uploadPool runs tasks in a bounded number of slots. A task that makes no progress goes
// on without its slots, so uploads that hang delay others by little more than [stallAfter].
// That needs a probe to show that the bucket is prompt. A bucket that is slow for every request
// gets no additional uploads, and none is cancelled.
//
// Its lock may be taken under a tracker's lock, and callbacks run without it.
type uploadPool struct {
	group   *run.Group
	crowded atomic.Bool // whether a healthy shard waits for a slot
	started chan struct{}
	probeUp chan struct{} // asks for a probe

	mu        sync.Mutex
	lanes     [laneCount]lane
	running   map[*uploadTask]struct{}
	stalled   []*uploadTask // oldest first
	probedAt  time.Time
	probeTook time.Duration // the duration of the last probe, which makes two requests
}

type lane struct {
	capacity, used int
	queue          taskQueue
}

func (p *uploadPool) init(group *run.Group, concurrency int) {
	p.group, p.probeUp = group, make(chan struct{}, 1)
	p.started, p.running = make(chan struct{}, 1), map[*uploadTask]struct{}{}
	for id, capacity := range [laneCount]int{
		laneLarge: concurrency, laneSmall: 4 * concurrency,
		laneLargeRetry: (concurrency + 1) / 2, laneSmallRetry: 2 * concurrency,
		laneLargeMerge: (concurrency + 1) / 2, laneSmallMerge: 4 * concurrency,
		lanePack: concurrency, laneSlice: sliceSlots, laneConfirm: sliceSlots,
	} {
		p.lanes[id].capacity = capacity
	}
}

// submit queues a task. It never blocks.
func (p *uploadPool) submit(t *uploadTask) {
	p.mu.Lock()
	defer p.mu.Unlock()
	heap.Push(&p.lanes[t.lane].queue, t)
	p.dispatch()
}

// promote lowers the rank of a task that is still queued.
func (p *uploadPool) promote(t *uploadTask, rank moment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.index >= 0 && rank < t.rank {
		t.rank = rank
		heap.Fix(&p.lanes[t.lane].queue, t.index)
	}
}

// probed records the duration of a probe.
func (p *uploadPool) probed(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.probedAt, p.probeTook = time.Now(), took
	p.dispatch()
}

// merelySlow reports whether a stalled upload may be waiting for a bucket that is slow for all. p.mu is held.
func (p *uploadPool) merelySlow(t *uploadTask) bool {
	idle := time.Since(t.advanced)
	return idle < hungAfter && (time.Since(p.probedAt) >= promptFor || idle < 3*p.probeTook)
}

// hasSlot reports whether a lane has a free slot. If only stalled uploads are in the way, it asks for a probe.
// p.mu is held.
func (p *uploadPool) hasSlot(id laneID) bool {
	free := p.lanes[id].capacity - p.lanes[id].used
	if free <= 0 {
		return false
	}
	for _, t := range p.stalled {
		if t.lane == id && p.merelySlow(t) {
			free -= t.slots
		}
	}
	if free <= 0 {
		job.Notify(p.probeUp)
	}
	return free > 0
}

// waiting reports whether a task waits for a slot of a lane.
func (p *uploadPool) waiting(id laneID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.lanes[id].queue) > 0
}

// dispatch starts queued tasks in the free slots. p.mu is held.
func (p *uploadPool) dispatch() {
	for i := range p.lanes {
		for l := &p.lanes[i]; len(l.queue) > 0 && p.hasSlot(laneID(i)) && p.group.Context().Err() == nil; {
			t := heap.Pop(&l.queue).(*uploadTask)
			ctx, cancel := context.WithCancelCause(p.group.Context())
			t.slots, t.advanced, t.cancel = 1, time.Now(), cancel
			l.used++
			p.running[t] = struct{}{}
			job.Notify(p.started)
			p.group.Go("archiver", func(context.Context) error {
				defer p.finish(t)
				defer job.Begin(p.group.Context(), job.Archive)()
				t.run(tiering.Supervised(ctx, &t.progress))
				return nil
			})
		}
	}
	p.crowded.Store(len(p.lanes[laneLarge].queue)+len(p.lanes[laneSmall].queue) > 0)
}

func (p *uploadPool) finish(t *uploadTask) {
	t.cancel(nil)
	p.mu.Lock()
	p.resume(t)
	p.lanes[t.lane].used -= t.slots
	delete(p.running, t)
	p.dispatch()
	p.mu.Unlock()
	if t.yielded != nil {
		t.yielded()
	}
}

// borrow gives a running task of [laneLarge] another slot, if one is free.
func (p *uploadPool) borrow(t *uploadTask) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &p.lanes[laneLarge]
	if t.lane != laneLarge || t.stalled.Load() || !p.hasSlot(laneLarge) {
		return false
	}
	l.used++
	t.slots++
	return true
}

// giveBack returns a borrowed slot. The caller has made progress.
func (p *uploadPool) giveBack(t *uploadTask) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t.progress.Add(1)
	p.resume(t)
	p.lanes[t.lane].used--
	t.slots--
	p.dispatch()
}

// resume counts the slots of a stalled task again. The lane may then be above its
// capacity, and starts nothing until it is below. p.mu is held.
func (p *uploadPool) resume(t *uploadTask) {
	if t.stalled.Swap(false) {
		p.lanes[t.lane].used += t.slots
		p.stalled = slices.DeleteFunc(p.stalled, func(o *uploadTask) bool { return o == t })
	}
}

// watch inspects the running tasks while there are any.
func (p *uploadPool) watch(ctx context.Context) error {
	return job.Periodic{
		Name: job.ArchiveSchedule, Delay: job.UntilWoken, Wake: p.started,
		Pass: func(ctx context.Context) error {
			job.Sleep(ctx, stallAfter/4)
			callbacks, running := p.inspect(time.Now())
			if running {
				job.Notify(p.started)
			}
			for _, f := range callbacks {
				f()
			}
			return nil
		},
	}.Run(ctx)
}

// inspect takes the slots from tasks that have stalled and reports whether any task runs.
func (p *uploadPool) inspect(now time.Time) (callbacks []func(), running bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for t := range p.running {
		idle := now.Sub(t.advanced)
		switch progress := t.progress.Load(); {
		case progress != t.seen:
			t.seen, t.advanced = progress, now
			p.resume(t)
		case idle >= stallAfter && !t.stalled.Swap(true):
			p.lanes[t.lane].used -= t.slots
			if t.lane.uploads() {
				p.stalled = append(p.stalled, t)
			}
			if t.yielded != nil {
				callbacks = append(callbacks, t.yielded)
			}
		case idle >= overdueEvery && now.Sub(t.reportedAt) >= overdueEvery && t.overdue != nil:
			t.reportedAt = now
			callbacks = append(callbacks, func() { t.overdue(idle) })
		}
	}
	p.evict()
	p.dispatch()
	return callbacks, len(p.running) > 0
}

// evict cancels stalled tasks until no more than [maxStalled] uploads are left. p.mu is held.
func (p *uploadPool) evict() {
	uploads := 0
	for _, t := range p.stalled {
		uploads += t.slots
	}
	if uploads <= maxStalled || len(p.stalled) <= protectedStalled {
		return
	}
	victims := slices.DeleteFunc(slices.Clone(p.stalled[protectedStalled:]), p.merelySlow)
	slices.SortStableFunc(victims, func(x, y *uploadTask) int { return cmp.Compare(y.failures, x.failures) })
	for _, t := range victims {
		t.cancel(errEvicted)
		if uploads -= t.slots; uploads <= maxStalled {
			return
		}
	}
}

// taskQueue is a [heap.Interface] ordered by rank.
type taskQueue []*uploadTask

func (q taskQueue) Len() int           { return len(q) }
func (q taskQueue) Less(i, j int) bool { return q[i].rank < q[j].rank }

func (q taskQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *taskQueue) Push(x any) {
	t := x.(*uploadTask)
	t.index = len(*q)
	*q = append(*q, t)
}

func (q *taskQueue) Pop() any {
	last := len(*q) - 1
	t := (*q)[last]
	(*q)[last], t.index = nil, -1
	*q = (*q)[:last]
	return t
}
