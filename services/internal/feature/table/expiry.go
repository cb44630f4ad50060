package table

import "container/heap"

// expiry is the deadline of one item.
type expiry struct {
	deadline instant
	item     uint32
}

// expiryHeap implements [heap.Interface] on the expiries of an index, earliest first.
type expiryHeap struct{ *index }

func (h expiryHeap) Len() int           { return len(h.heap) }
func (h expiryHeap) Less(i, j int) bool { return h.heap[i].deadline < h.heap[j].deadline }

func (h expiryHeap) Swap(i, j int) {
	h.heap[i], h.heap[j] = h.heap[j], h.heap[i]
	h.items[h.heap[i].item].expiry = uint32(i + 1)
	h.items[h.heap[j].item].expiry = uint32(j + 1)
}

// Push adds the item whose number it is given. The caller then sets the deadline and fixes the heap.
func (h expiryHeap) Push(item any) {
	n := item.(uint32)
	h.heap = append(h.heap, expiry{item: n})
	h.items[n].expiry = uint32(len(h.heap))
}

func (h expiryHeap) Pop() any {
	last := len(h.heap) - 1
	h.items[h.heap[last].item].expiry = 0
	h.heap = h.heap[:last]
	return nil
}

// setDeadline changes when an item expires. A deadline of 0 means never.
func (x *index) setDeadline(n uint32, deadline instant) {
	it, h := &x.items[n], expiryHeap{x}
	switch {
	case deadline != 0:
		if it.expiry == 0 {
			h.Push(n)
		}
		x.heap[it.expiry-1].deadline = deadline
		heap.Fix(h, int(it.expiry-1))
	case it.expiry != 0:
		heap.Remove(h, int(it.expiry-1))
	}
}

// nextDeadline returns the earliest deadline, or 0 if no key expires.
func (x *index) nextDeadline() instant {
	if len(x.heap) == 0 {
		return 0
	}
	return x.heap[0].deadline
}

// expired returns keys whose deadlines have passed, until their records take maxBytes.
func (x *index) expired(now instant, maxBytes int) (keys [][]byte) {
	var visit func(i int)
	visit = func(i int) {
		if i >= len(x.heap) || x.heap[i].deadline > now || maxBytes <= 0 {
			return
		}
		key := x.key(x.heap[i].item)
		keys, maxBytes = append(keys, key), maxBytes-len(key)-recordOverhead
		visit(2*i + 1)
		visit(2*i + 2)
	}
	visit(0)
	return keys
}
