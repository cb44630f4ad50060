package diskcache

import (
	"hash/maphash"
	"sync"
	"time"
)

// apart is how long after the first time a piece must be asked for to be worth a file.
const apart = 10 * time.Second

// history knows when pieces were asked for, as long as the cache would still hold them had
// they been written then: what is asked for less often is not worth a file. It forgets the
// older half at once.
type history struct {
	now   func() time.Time
	seed  maphash.Seed
	reach int64 // bytes that one half is about
	cost  func(int64) int64

	mu         sync.Mutex
	young, old map[uint64]int64 // a piece's hash, and when it was asked for, in ns
	bytes      int64            // that young is about
}

// again says whether a piece was asked for before, and counts from now if so.
func (h *history) again(k Key, bytes int64) bool {
	key, now := maphash.Comparable(h.seed, k), h.now().UnixNano()
	h.mu.Lock()
	defer h.mu.Unlock()
	since, known := h.young[key]
	if !known {
		if since, known = h.old[key]; !known {
			since = now
		}
		if h.bytes += h.cost(bytes); h.bytes > h.reach || h.young == nil {
			h.young, h.old, h.bytes = make(map[uint64]int64), h.young, 0
		}
	}
	again := now-since >= int64(apart)
	if again {
		since = now
	}
	h.young[key] = since
	return again
}

// has is what again would say, and notes nothing.
func (h *history) has(k Key) bool {
	key := maphash.Comparable(h.seed, k)
	h.mu.Lock()
	defer h.mu.Unlock()
	since, known := h.young[key]
	if !known {
		since, known = h.old[key]
	}
	return known && h.now().UnixNano()-since >= int64(apart)
}
