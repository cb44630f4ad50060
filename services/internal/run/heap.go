package run

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// A server's live heap is small beside the bytes that may pass through it, so that Go's rule
// (collect when it has doubled) could have it collect hundreds of times a second. So the
// heap may grow by what is allocated in collectEvery, up to mostHeadroom. And where little is
// allocated, that rule would double buffers and caches, which a collection does not look into.
const (
	leastHeadroom = 2 << 20
	collectEvery  = 500 * time.Millisecond
	mostHeadroom  = 256 << 20
)

// PaceCollector gives the heap more room while the collector runs often, and takes it back
// when it does not. It never gets less than a collection has to look through. GOGC in the environment wins.
// Call it once.
func PaceCollector() {
	if os.Getenv("GOGC") == "" {
		runtime.SetFinalizer(&cycle{began: time.Now()}, (*cycle).end)
	}
}

// cycle is the time from one collection to the next, which finds it unreachable and calls
// its finalizer.
type cycle struct {
	began    time.Time
	headroom uint64 // bytes
}

func (c *cycle) end() {
	sizes := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(sizes)
	scanned := sizes[2].Value.Uint64()
	// With stacks and globals; 4 MiB are the least that Go takes its percentage of.
	live := max(sizes[0].Value.Uint64()+scanned-sizes[1].Value.Uint64(), 4<<20)
	next := &cycle{time.Now(), headroom(max(min(scanned, live), live/8, leastHeadroom), c.headroom, time.Since(c.began))}
	debug.SetGCPercent(int(100 * next.headroom / live))
	runtime.SetFinalizer(next, (*cycle).end)
}

// headroom is how many bytes the heap may grow by, after those before lasted for some time.
// They double at most, so that one burst costs little.
func headroom(least, before uint64, lasted time.Duration) uint64 {
	wanted := float64(before) * float64(collectEvery) / float64(max(lasted, collectEvery/2))
	return max(least, min(uint64(wanted), mostHeadroom))
}
