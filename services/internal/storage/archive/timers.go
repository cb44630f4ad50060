package archive

import (
	"container/heap"
	"slices"
	"sync"
	"sync/atomic"
)

// timers holds the times at which shards are examined for hibernation and for retention.
type timers struct {
	ended atomic.Int64 // the shards that have ended since the last prune

	mu       sync.Mutex
	idle     []timer   // every shard that is held, by the time of its last examination
	expiries timerHeap // an entry is stale if its tracker names another time
}

type timer struct {
	at moment
	t  *Tracker
}

// Timers returns how many shards wait to be examined for hibernation and for retention.
func (a *Archiver) Timers() (idle, expiries int) {
	a.timers.mu.Lock()
	defer a.timers.mu.Unlock()
	return len(a.timers.idle), len(a.timers.expiries)
}

func (q *timers) addIdle(t *Tracker, now moment) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.idle = append(q.idle, timer{now, t})
}

// takeIdle removes and returns the idle timers that were added at or before a moment.
func (q *timers) takeIdle(until moment) []timer {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := 0
	for n < len(q.idle) && q.idle[n].at <= until {
		n++
	}
	due := slices.Clone(q.idle[:n])
	clear(q.idle[:n])
	q.idle = q.idle[n:]
	return due
}

func (q *timers) addExpiry(t *Tracker, at moment) {
	q.mu.Lock()
	defer q.mu.Unlock()
	heap.Push(&q.expiries, timer{at, t})
}

// takeExpiry removes and returns the earliest retention timer, if it is due at a moment.
func (q *timers) takeExpiry(until moment) (timer, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.expiries) == 0 || q.expiries[0].at > until {
		return timer{}, false
	}
	return heap.Pop(&q.expiries).(timer), true
}

// prune removes the timers of ended shards once those are many, because a timer keeps its shard in memory.
// It returns their trackers.
func (q *timers) prune() (ended map[*Tracker]bool) {
	const fewest = 256
	q.mu.Lock()
	var all []timer
	if q.ended.Load() >= int64(fewest+len(q.idle)/8) {
		q.ended.Store(0)
		all = slices.Concat(q.idle, q.expiries)
	}
	q.mu.Unlock()
	if all == nil {
		return nil
	}
	ended = map[*Tracker]bool{}
	for _, e := range all {
		if s := e.t.snapshot(); s.has(flagEnded) {
			ended[e.t] = true
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	over := func(e timer) bool { return ended[e.t] }
	q.idle, q.expiries = slices.DeleteFunc(q.idle, over), slices.DeleteFunc(q.expiries, over)
	heap.Init(&q.expiries)
	return ended
}

// timerHeap is a [heap.Interface] ordered by time.
type timerHeap []timer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h timerHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *timerHeap) Push(x any)        { *h = append(*h, x.(timer)) }

func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	(*h)[last] = timer{}
	*h = (*h)[:last]
	return x
}
