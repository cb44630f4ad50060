package run

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// A server's live heap is small beside the bytes that may pass through it, so that Go's rule
// (collect when it has doubled) could have it collect hundreds of times a second. So the
// heap may grow by what is allocated in collectEvery, up to mostHeadroom or twice what a collection looks through. And where little is
// allocated, that rule would double buffers and caches, which a collection does not look into.
const (
	leastHeadroom = 2 << 20
	collectEvery  = 500 * time.Millisecond
	mostHeadroom  = 256 << 20

	// A collection takes longer the more it has to look through. Beyond cheapScan bytes, collectEvery
	// grows by perScannedMiB. A few thousand busy connections stay below cheapScan: their small requests
	// take so much time for each allocated byte that more headroom would save little of it.
	cheapScan, perScannedMiB = 64 << 20, 150 * time.Millisecond
	// A headroom of mostHeadroom/4 or more is returned to the system after a quietPeriod with at most
	// quietBytes of allocations, or 1/quietShare of the live heap. Go itself would take minutes.
	quietPeriod, quietBytes, quietShare = 2 * time.Second, 2 << 20, 32
)

// Heap measures the memory that the garbage collector cannot free.
type Heap struct{ limit int64 }

// Usage returns the bytes of stacks and of the objects that survived the last collection, and their limit or 0.
func (h Heap) Usage() (used, limit int64) {
	sizes := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(sizes)
	return int64(sizes[0].Value.Uint64() + sizes[1].Value.Uint64()), h.limit
}

// Remeasure collects garbage unless that has happened within the given time.
func (Heap) Remeasure(within time.Duration) {
	var stats debug.GCStats
	if debug.ReadGCStats(&stats); time.Since(stats.LastGC).Abs() >= within {
		runtime.GC()
	}
}

// PaceCollector gives the heap more room while the collector runs often, and takes it back
// when it does not. Except near the limit, it gets no less than a collection has to look through. GOGC in the environment wins.
// Call it once.
func PaceCollector() {
	if os.Getenv("GOGC") == "" {
		runtime.SetFinalizer(&cycle{began: time.Now(), watch: new(quietWatch)}, (*cycle).end)
	}
}

// cycle is the time from one collection to the next, which finds it unreachable and calls
// its finalizer.
type cycle struct {
	began    time.Time
	headroom uint64 // bytes
	watch    *quietWatch
}

func (c *cycle) end() {
	sizes := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(sizes)
	scanned := sizes[2].Value.Uint64()
	// With stacks and globals; 4 MiB are the least that Go takes its percentage of.
	live := max(sizes[0].Value.Uint64()+scanned-sizes[1].Value.Uint64(), 4<<20)
	least := max(min(scanned, live), live/8, leastHeadroom)
	next := &cycle{time.Now(), headroom(least, c.headroom, scanned, time.Since(c.began)), c.watch}
	next.headroom = belowLimit(next.headroom, least, live, uint64(debug.SetMemoryLimit(-1)))
	if c.watch.released.Swap(false) {
		next.headroom = min(next.headroom, least)
	} else if next.headroom >= mostHeadroom/4 {
		c.watch.start()
	}
	debug.SetGCPercent(int(100 * next.headroom / live))
	runtime.SetFinalizer(next, (*cycle).end)
}

// headroom is how many bytes the heap may grow by, after those before lasted for some time.
// They double at most, so that one burst costs little.
func headroom(least, before, scanned uint64, lasted time.Duration) uint64 {
	every := collectEvery + time.Duration((scanned-min(scanned, cheapScan))>>20)*perScannedMiB
	wanted := float64(before) * float64(every) / float64(max(lasted, every/2))
	return max(least, min(uint64(wanted), max(mostHeadroom, 2*scanned)))
}

// belowLimit reduces a headroom that would take the heap beyond two thirds of the soft limit, but not below half of least.
// Headroom only saves processor time, and the catalog's mapped file needs the rest of the memory.
func belowLimit(headroom, least, live, limit uint64) uint64 {
	comfortable := limit / 3 * 2
	return max(least/2, min(headroom, comfortable-min(comfortable, live)))
}

// quietWatch returns free memory to the system when a burst of allocations has ended.
type quietWatch struct {
	running, released atomic.Bool
	releasedAt        uint64 // The bytes that had been allocated then. Only the running watch uses it.
}

func (w *quietWatch) start() {
	if w.running.CompareAndSwap(false, true) {
		w.check(0)
	}
}

func (w *quietWatch) check(before uint64) {
	total := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(total)
	now, live := total[0].Value.Uint64(), total[1].Value.Uint64()
	if now-before > max(quietBytes, live/quietShare) {
		time.AfterFunc(quietPeriod, func() { w.check(now) })
		return
	}
	if now-w.releasedAt >= max(mostHeadroom, live) {
		w.releasedAt = now
		w.released.Store(true)
		debug.FreeOSMemory()
	}
	w.running.Store(false)
}
