package download

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	appendsExpected = 300 * time.Millisecond  // How long after an append others are expected; longer than the time between two syncs.
	sampleTime      = 100 * time.Millisecond  // The length of one measurement of the undisturbed rate.
	lateWake        = 1500 * time.Microsecond // An idle Go program's timers take up to a millisecond too long.
	commitsPerBlock = 2                       // How many commits a block waits for.
	commitWait      = 5 * time.Millisecond    // How long it waits for them.
	mostBacklog     = 200 * time.Millisecond  // How far scans may fall behind by those waits, and catch up.
	scanShare       = 0.53                    // Of the undisturbed rate: half, and what scans lose by falling behind.

	// Rates are in bytes a second.
	firstRate = 256 << 20
	leastRate = 32 << 20 // It takes too little CPU to delay appends.
	mostRate  = 4 << 30
)

// pacer keeps read-ahead from delaying appends. A scan takes CPU here, in the client that reads, and
// maybe in a store on the same machine. When all CPU is in use, every step of an append waits to be scheduled.
//
// So while clients append, requests pause after each block, and continue one at a time:
//
//   - At a rate. A pause that ends late shows a scheduling delay: then the rate goes down, else up, until few
//     are late. Scans keep at least half of the rate that they had while nobody appended.
//   - Between commits. When those stop coming, appends are delayed somewhere, perhaps in another
//     process. Scans stop too, and catch up later.
//   - The oldest request first, because its reader waits for it. The others would only fill memory.
type pacer struct {
	lastCommit atomic.Int64  // In nanoseconds since the Unix epoch.
	commits    chan struct{} // Those since the last block, up to commitsPerBlock.

	mu          sync.Mutex
	paused      []pausedRequest // The oldest request first. A goroutine serves them while there are any.
	rate        float64         // While clients append.
	due         time.Time       // When the next block may come at that rate.
	undisturbed rateSample      // While nobody appends.
}

type pausedRequest struct {
	began time.Time
	bytes int
	wake  chan struct{}
}

type rateSample struct {
	since time.Time
	bytes float64
	rate  float64 // The moving average of the last few measurements.
}

func newPacer() *pacer {
	return &pacer{rate: firstRate, commits: make(chan struct{}, commitsPerBlock)}
}

// commit records that appends reached the disk.
func (p *pacer) commit() {
	p.lastCommit.Store(time.Now().UnixNano())
	select {
	case p.commits <- struct{}{}:
	default:
	}
}

func (p *pacer) clientsAppend(now time.Time) bool {
	return now.UnixNano()-p.lastCommit.Load() <= int64(appendsExpected)
}

// request is called before a request for some blocks and bytes, and the function that it returns after each
// block. A long request pauses before it begins and is charged half of its bytes at once: the store sends as
// much as the sockets hold, which is megabytes, however slowly it is read.
func (p *pacer) request(blocks int, bytes int64) (pause func(n int)) {
	began := time.Now()
	if blocks <= RequestBlocks {
		return func(n int) { p.pause(began, n) }
	}
	p.pause(began, int(bytes/2))
	return func(n int) { p.pause(began, n/2) }
}

// pause is called by a request that has read n bytes ahead, before it reads more.
func (p *pacer) pause(began time.Time, n int) {
	now := time.Now()
	if !p.clientsAppend(now) {
		p.measure(n, now)
		return
	}
	r := pausedRequest{began: began, bytes: n, wake: make(chan struct{})}
	p.mu.Lock()
	at, _ := slices.BinarySearchFunc(p.paused, began, func(other pausedRequest, t time.Time) int { return other.began.Compare(t) })
	p.paused = slices.Insert(p.paused, at, r)
	if len(p.paused) == 1 {
		go p.serve() // It ends with the last pause, for which a request waits.
	}
	p.mu.Unlock()
	<-r.wake
}

// serve ends pauses until there are none.
func (p *pacer) serve() {
	for {
		due := p.nextDue()
		p.sleep(due, nil)
		until := time.Now().Add(min(commitWait, time.Until(due)+mostBacklog))
		for range commitsPerBlock {
			p.sleep(until, p.commits)
		}
		if !p.wakeOldest() {
			return
		}
	}
}

// nextDue returns when the next block is due.
func (p *pacer) nextDue() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.due) > 2*mostBacklog { // Scans or appends have just begun.
		p.due = time.Now()
	}
	return p.due
}

// wakeOldest lets the oldest request continue, and reports whether others are paused.
func (p *pacer) wakeOldest() (more bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.paused[0]
	p.paused = slices.Delete(p.paused, 0, 1)
	p.due = p.due.Add(time.Duration(float64(r.bytes) / p.rate * float64(time.Second)))
	close(r.wake)
	return len(p.paused) > 0
}

// sleep waits until a time, or until it receives from sooner.
func (p *pacer) sleep(until time.Time, sooner <-chan struct{}) {
	wait := time.Until(until)
	if wait <= 0 {
		return
	}
	select {
	case <-time.After(wait):
		p.adjust(time.Since(until))
	case <-sooner:
	}
}

// adjust changes the rate after a sleep that ended with some delay. The rate is stable when one sleep
// in five hundred is late.
func (p *pacer) adjust(delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if delay > lateWake {
		p.rate = max(p.rate*0.9, p.undisturbed.rate*scanShare, leastRate)
	} else {
		p.rate = min(p.rate*1.0002, mostRate)
	}
}

// measure counts n bytes for the undisturbed rate. When appends begin, scans start with their share of it.
func (p *pacer) measure(n int, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sample := &p.undisturbed
	took := now.Sub(sample.since)
	if took > 2*sampleTime { // There was no scan for a while.
		sample.restart(now)
		return
	}
	if took > sampleTime {
		rate := sample.bytes / took.Seconds()
		sample.rate = 0.75*cmp.Or(sample.rate, rate) + 0.25*rate
		p.rate = max(sample.rate*scanShare, min(p.rate, firstRate))
		sample.restart(now)
	}
	sample.bytes += float64(n)
}

func (s *rateSample) restart(now time.Time) {
	s.since = now
	s.bytes = 0
}
