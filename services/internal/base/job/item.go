package job

import "time"

// item is a key of a [Queue], whose mutex guards it. It is either in one of the queue's heaps, or running.
type item struct {
	key    any
	task   Task // The next attempt. While the item runs, it is nil unless the key was added again.
	due    time.Time
	order  uint64
	index  int // Its position in its heap.
	streak streak

	running   bool
	forgotten bool // The running attempt is not repeated.
	offered   bool // Its owner finds it again, so it may be dropped.
	hasToken  bool // It holds a token of [Queue.offers].
}

// itemHeap is a [container/heap.Interface] that has the item first which is due first.
type itemHeap []*item

func (h *itemHeap) Len() int { return len(*h) }

func (h *itemHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	if a.due.Equal(b.due) {
		return a.order < b.order
	}
	return a.due.Before(b.due)
}

func (h *itemHeap) Swap(i, j int) {
	items := *h
	items[i], items[j] = items[j], items[i]
	items[i].index = i
	items[j].index = j
}

func (h *itemHeap) Push(x any) {
	it := x.(*item)
	it.index = len(*h)
	*h = append(*h, it)
}

func (h *itemHeap) Pop() any {
	items := *h
	last := len(items) - 1
	it := items[last]
	items[last] = nil
	*h = items[:last]
	return it
}
