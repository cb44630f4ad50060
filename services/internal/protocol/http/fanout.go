package http

import (
	"context"
	"errors"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// errFanoutOver says that the shard is closed or has begun another lineage.
var errFanoutOver = errors.New("the fanout is over")

type fanoutKey struct {
	source
	lineage meta.Lineage
}

// fanouts is the fanouts that have readers.
type fanouts struct {
	server *Server

	mu      sync.Mutex
	running map[fanoutKey]*fanout
}

// The states of a fanout.
const (
	fanoutParked  int32 = iota // It has no goroutine.
	fanoutRunning              // It has one, or has ended.
	fanoutDue                  // It has one, which must read again before it parks.
)

// fanout reads the tail of one shard for all its live readers. On the shard's leader an idle fanout parks:
// its goroutine ends, because the stack that a read needs is half as large as the rest of a reader.
type fanout struct {
	server  *Server
	key     fanoutKey
	ctx     context.Context
	stop    context.CancelFunc
	done    chan struct{}
	readers int // Guarded by fanouts.mu.
	state   atomic.Int32

	// These fields belong to the fanout's goroutine.
	watch *api.Watch  // Nil unless this broker leads the shard.
	timer *time.Timer // Wakes a parked fanout.
	at    position

	mu      sync.RWMutex
	chunks  []*chunk      // Consecutive, oldest first.
	memory  budget.Share  // Of the chunks.
	next    meta.Offset   // Where the next chunk will begin.
	err     error         // Why the fanout has ended.
	changed chan struct{} // Closed and replaced when a chunk is added or the fanout ends.
}

// join returns the fanout of a source. If there is none, it starts one at a position.
func (fs *fanouts) join(src source, at position) *fanout {
	key := fanoutKey{src, at.lineage}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.running[key]
	if f == nil {
		f = &fanout{server: fs.server, key: key, done: make(chan struct{}), at: at, next: at.offset, changed: make(chan struct{})}
		f.ctx, f.stop = context.WithCancel(context.Background())
		f.state.Store(fanoutRunning)
		f.timer = time.AfterFunc(fanoutWait, f.wake)
		fs.running[key] = f
		go f.run()
	}
	f.readers++
	fs.server.metrics.readers.Inc()
	return f
}

// leave undoes a join. The last reader stops the fanout and waits for it.
func (fs *fanouts) leave(f *fanout) {
	fs.server.metrics.readers.Dec()
	fs.mu.Lock()
	f.readers--
	last := f.readers == 0
	if last {
		fs.remove(f)
	}
	fs.mu.Unlock()
	if last {
		f.stop()
		f.wake()
		<-f.done
		f.dropChunks()
	}
}

// wakeAll makes the parked fanouts notice that the server is stopping.
func (fs *fanouts) wakeAll() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.running {
		f.wake()
	}
}

// remove makes a fanout unavailable to new readers. The caller holds fs.mu.
func (fs *fanouts) remove(f *fanout) {
	if fs.running[f.key] == f {
		delete(fs.running, f.key)
	}
}

// wake makes the fanout read again. It does not block.
func (f *fanout) wake() {
	if f.state.Swap(fanoutDue) == fanoutParked {
		go f.run()
	}
}

// run adds chunks until the fanout parks or ends.
func (f *fanout) run() {
	for {
		f.state.Store(fanoutRunning)
		idle, err := f.step()
		if err != nil {
			f.end(err)
			return
		}
		if idle {
			f.timer.Reset(min(fanoutWait, f.key.renewal))
			if f.state.CompareAndSwap(fanoutRunning, fanoutParked) {
				return
			}
		}
	}
}

// step reads once. It reports whether the fanout is at the tail, and will be woken by the next change.
func (f *fanout) step() (idle bool, err error) {
	s := f.server
	if f.ctx.Err() != nil || s.api.Draining().Err() != nil {
		return false, api.ErrStopping
	}
	var c *chunk
	began := time.Now()
	err = s.retry(f.ctx, livePatience, api.ReadOnly, func() (err error) {
		c, err = f.read()
		return err
	})
	switch {
	case err != nil:
		failure := api.Classify(err)
		if failure.Class != api.ClassThrottled {
			return false, err
		}
		s.sleep(f.ctx, max(failure.RetryAfter, readPause)) // A live reader is slowed, but never refused.
		return false, nil
	case c.next.lineage != f.at.lineage:
		return false, errFanoutOver
	case c.empty():
		f.forget()
		if pause := readPause - time.Since(began); f.watch == nil && pause > 0 {
			s.sleep(f.ctx, pause) // A leader that is stopping does not wait.
		}
	default:
		s.metrics.reads.shared.Inc()
		if f.add(c); c.closed {
			return false, errFanoutOver
		}
		f.at = c.next
	}
	return (c.empty() || c.upToDate) && f.watch != nil && f.watch.Serving(), nil
}

// read returns the next records. It waits for them unless the fanout has a watch.
func (f *fanout) read() (*chunk, error) {
	s, r := f.server, f.key.requestAt(f.at)
	if f.watch == nil || !f.watch.Serving() {
		f.closeWatch()
		f.watch = s.api.Watch(f.key.id, f.wake)
	}
	by := api.Caller{Principal: s.api.Authority().Broker()}
	if f.watch != nil {
		return s.readChunk(f.ctx, by.WithoutForwarding(), f.key.source, r)
	}
	r.Wait = fanoutWait
	limited, cancel := context.WithTimeout(f.ctx, fanoutReadLimit)
	defer cancel()
	c, err := s.readChunk(limited, by, f.key.source, r)
	if err != nil && limited.Err() != nil {
		return nil, meta.Errorf(meta.ErrUnavailable, "the leader of shard %s did not answer in time", f.key.id)
	}
	return c, err
}

func (f *fanout) closeWatch() {
	if f.watch != nil {
		f.watch.Close()
		f.watch = nil
	}
}

func (f *fanout) add(c *chunk) {
	c.added = time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.chunks); n > 0 {
		f.chunks[n-1].followed.Store(true)
	}
	f.next = c.next.offset
	f.keep(c)
	close(f.changed)
	f.changed = make(chan struct{})
}

// forget frees the chunks of an idle fanout.
func (f *fanout) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.chunks); n > 0 && time.Since(f.chunks[n-1].added) >= fanoutWait {
		f.dropChunks()
	}
}

// end tells the readers why the fanout cannot go on.
func (f *fanout) end(err error) {
	defer close(f.done)
	f.closeWatch()
	f.timer.Stop()
	fs := &f.server.fanouts
	fs.mu.Lock()
	fs.remove(f) // First, so that a reader who sees the end joins a new fanout.
	fs.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
	close(f.changed)
}

// offer is what a fanout has for a reader. If no field is set, the reader is behind all chunks.
type offer struct {
	chunk   *chunk          // It begins at the reader's offset.
	missing uint64          // The reader is this many records before the end of a chunk.
	changed <-chan struct{} // The reader is at the tail, and waits for this.
	err     error           // The reader is at the tail, and the fanout has ended.
}

func (f *fanout) offer(at meta.Offset) offer {
	f.mu.RLock()
	defer f.mu.RUnlock()
	i := sort.Search(len(f.chunks), func(i int) bool { return f.chunks[i].from > at }) - 1
	switch {
	case i >= 0 && f.chunks[i].from == at && !f.chunks[i].outdated():
		return offer{chunk: f.chunks[i]}
	case at >= f.next && f.err != nil:
		return offer{err: f.err}
	case at >= f.next:
		return offer{changed: f.changed}
	case i >= 0:
		return offer{missing: uint64(f.chunks[i].next.offset - at)}
	}
	return offer{}
}
