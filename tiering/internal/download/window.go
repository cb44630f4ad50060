package download

import "time"

const (
	// A speculative window grows by one of these factors when its reader has waited for a block.
	growth     = 2
	fastGrowth = 8
	// nearbyWindow is the most that a window grows to while the bucket is not distant.
	nearbyWindow = 4 * RequestBlocks
	// overloadedWindow is the most that any scan requests ahead from an overloaded bucket.
	overloadedWindow = 8
	// suspendedWaits is how many blocks a scan loads singly after its read-ahead was evicted unread.
	suspendedWaits = RequestBlocks
)

// Distance is how far a scan may look ahead. Both bounds apply. The zero value means no read-ahead.
type Distance struct {
	Blocks int // For [LoadInOrder], items.
	Bytes  int64
}

// window is the policy for how far a scan reads ahead. It does no I/O and reads no clock.
//
//   - A scan that knows what it will read starts with the limit.
//   - A speculative scan, whose reader may stop at any block, starts with no blocks. Each wait of the reader
//     multiplies them, and an eviction of an unread block suspends the read-ahead and starts it again.
//   - The bytes grow with each result that is consumed outside the cache.
//   - While the bucket is overloaded, a scan reads at most overloadedWindow blocks ahead, and the bytes do not grow.
type window struct {
	limit       Distance // The most blocks, and the bytes before any growth.
	speculative bool

	current   Distance
	suspended int // How many more waits pass before the window opens again.
	lastWait  time.Time
}

// knownWindow returns the window of a scan that will read everything that it requests.
func knownWindow(limit Distance) window {
	return window{limit: limit, current: limit}
}

// speculativeWindow returns the window of a reader that may stop or seek at any block.
func speculativeWindow(limit Distance) window {
	return window{limit: limit, speculative: true, current: Distance{Bytes: limit.Bytes}}
}

// distance returns how far to read ahead now.
func (w *window) distance(bucket latency) Distance {
	if w.current.Blocks <= 0 || w.current.Bytes <= 0 {
		return Distance{}
	}
	if bucket.overloaded() {
		return Distance{Blocks: min(w.current.Blocks, overloadedWindow), Bytes: w.limit.Bytes}
	}
	return w.current
}

// started reports whether the window has left the state of a point read.
func (w *window) started() bool { return w.current.Blocks > 0 || w.suspended > 0 }

// waited records that the reader had to wait for a block.
func (w *window) waited(now time.Time, bucket latency) {
	if !w.speculative {
		return
	}
	sinceLastWait := now.Sub(w.lastWait)
	w.lastWait = now
	if w.suspended > 0 {
		w.suspended--
		return
	}
	most := max(w.limit.Blocks, 0)
	if !bucket.distant() {
		most = min(most, nearbyWindow)
	}
	factor := growth
	if boundByRoundTrips(sinceLastWait, bucket) {
		factor = fastGrowth
	}
	w.current.Blocks = min(max(1, factor*w.current.Blocks), most)
}

// boundByRoundTrips reports whether a reader has done little else than wait for a distant bucket.
func boundByRoundTrips(sinceLastWait time.Duration, bucket latency) bool {
	return bucket.distant() && sinceLastWait < 3*bucket.median
}

// evicted records that a block was evicted before the reader came to it.
func (w *window) evicted() {
	if !w.speculative {
		return
	}
	w.current.Blocks = 0
	w.suspended = suspendedWaits
}

// consumed records that the caller has taken a result of some bytes. The bytes grow step by step, so that a
// narrow link is noticed before requests time out.
func (w *window) consumed(bytes int64, bucket latency) {
	if bucket.overloaded() {
		w.current.Bytes = w.limit.Bytes
		return
	}
	w.current.Bytes += 2 * bytes
}
