package tiering

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// pace keeps what scans fetch ahead from delaying what clients write. A scan takes CPU here,
// in the client that reads, and maybe in a store on the same machine; where all of it is in
// use, everything on the way of an append waits for its turn, however short each turn is.
//
// So while clients append, requests rest after each block, and go on one at a time:
//
//   - At a rate. How late a rest ends is how late anything here is woken: then the rate goes
//     down, else up, until few are late. Half of what scans had when nobody appended is theirs.
//   - Between commits. When those stop coming, appends are held up somewhere, perhaps in another
//     process: scans stop too, and make up for it later.
//   - The oldest request first, as its reader waits for it; the others would only fill memory.
type pace struct {
	appended atomic.Int64  // when a client last did, in ns
	commits  chan struct{} // since the last block, as many as it waits for

	mu      sync.Mutex
	resting []rester  // the oldest request first; a goroutine serves them while there are any
	rate    float64   // bytes a second while clients append
	due     time.Time // when the next block may come at that rate
	alone   struct {  // while nobody appends
		since time.Time
		bytes float64
		rate  float64 // of the last few measurements
	}
}

type rester struct {
	began time.Time // its request
	bytes int
	wake  chan struct{}
}

const (
	appending = 300 * time.Millisecond  // after an append others are expected; longer than what is between two syncs
	measured  = 100 * time.Millisecond  // how long the rate of scans alone is measured
	late      = 1500 * time.Microsecond // an idle Go program's timers take up to a millisecond too long
	between   = 2                       // commits, from one block to the next
	yielding  = 5 * time.Millisecond    // how long a block waits for those
	slack     = 200 * time.Millisecond  // how far scans may fall behind by that, and catch up
	theirs    = 0.53                    // of their rate alone: half, and what they lose by falling behind
	firstRate = 256 << 20
	leastRate = 32 << 20 // takes too little to be in anybody's way
	mostRate  = 4 << 30
)

func newPace() *pace { return &pace{rate: firstRate, commits: make(chan struct{}, between)} }

// commit notes that appends reached the disk.
func (p *pace) commit() {
	p.appended.Store(time.Now().UnixNano())
	select {
	case p.commits <- struct{}{}:
	default:
	}
}

// request is called before so many blocks and bytes are asked for, and what it returns after each
// block. A long request waits for a turn of its own and pays half at once: the store sends as
// much as the sockets hold, which is megabytes, however slowly it is read.
func (p *pace) request(blocks int, bytes int64) (rest func(n int)) {
	began := time.Now()
	if blocks <= requestBlocks {
		return func(n int) { p.rest(began, n) }
	}
	p.rest(began, int(bytes/2))
	return func(n int) { p.rest(began, n/2) }
}

// rest is called by a request that has fetched n bytes ahead, before it fetches more.
func (p *pace) rest(began time.Time, n int) {
	if now := time.Now(); now.UnixNano()-p.appended.Load() > int64(appending) {
		p.measure(n, now)
		return
	}
	r := rester{began, n, make(chan struct{})}
	p.mu.Lock()
	at, _ := slices.BinarySearchFunc(p.resting, began, func(o rester, t time.Time) int { return o.began.Compare(t) })
	if p.resting = slices.Insert(p.resting, at, r); len(p.resting) == 1 {
		go p.serve() // ends with the last rest, which somebody waits for
	}
	p.mu.Unlock()
	<-r.wake
}

// serve ends rests until there are none.
func (p *pace) serve() {
	for more := true; more; {
		due := p.next()
		p.sleep(due, nil)
		until := time.Now().Add(min(yielding, time.Until(due)+slack))
		for range between {
			p.sleep(until, p.commits)
		}
		more = p.release()
	}
}

// next is when the next block is due.
func (p *pace) next() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.due) > 2*slack { // scans or appends have just begun
		p.due = time.Now()
	}
	return p.due
}

// release lets the oldest request go on, and reports whether others rest.
func (p *pace) release() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.resting[0]
	p.resting = slices.Delete(p.resting, 0, 1)
	p.due = p.due.Add(time.Duration(float64(r.bytes) / p.rate * float64(time.Second)))
	close(r.wake)
	return len(p.resting) > 0
}

// sleep waits until a time, unless something comes sooner.
func (p *pace) sleep(until time.Time, sooner <-chan struct{}) {
	if wait := time.Until(until); wait > 0 {
		select {
		case <-time.After(wait):
			p.adjust(time.Since(until))
		case <-sooner:
		}
	}
}

// adjust changes the rate after a sleep that took so much longer than it was meant to. It
// stays as it is where one in five hundred is late.
func (p *pace) adjust(by time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if by > late {
		p.rate = max(p.rate*0.9, p.alone.rate*theirs, leastRate)
	} else {
		p.rate = min(p.rate*1.0002, mostRate)
	}
}

// measure counts what scans get alone. When appends begin, they begin with their share of it.
func (p *pace) measure(n int, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := &p.alone
	switch took := now.Sub(a.since); {
	case took > 2*measured: // there was no scan for a while
		a.since, a.bytes = now, 0
		return
	case took > measured:
		rate := a.bytes / took.Seconds()
		a.rate = 0.75*cmp.Or(a.rate, rate) + 0.25*rate
		p.rate = max(a.rate*theirs, min(p.rate, firstRate))
		a.since, a.bytes = now, 0
	}
	a.bytes += float64(n)
}
