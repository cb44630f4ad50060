package rest

import (
	"context"
	"errors"
	"sort"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// errFeedOver says that the shard is closed or has begun another lineage.
var errFeedOver = errors.New("the feed is over")

// chunkMemory is the approximate memory that a chunk needs beside its data.
const chunkMemory = 256

type feedKey struct {
	source
	lineage meta.Lineage
}

// feeds is the feeds that have readers.
type feeds struct {
	server *Server

	mu      sync.Mutex
	running map[feedKey]*feed
}

// feed reads the tail of one shard for all its live readers.
type feed struct {
	key     feedKey
	stop    context.CancelFunc
	done    chan struct{}
	readers int // Guarded by feeds.mu.

	mu      sync.RWMutex
	chunks  []*chunk // Consecutive, oldest first.
	bytes   int
	next    meta.Offset   // Where the next chunk will begin.
	err     error         // Why the feed has ended.
	changed chan struct{} // Closed and replaced when a chunk is added or the feed ends.
}

// join returns the feed of a source. If there is none, it starts one at a position.
func (fs *feeds) join(src source, at position) *feed {
	key := feedKey{src, at.lineage}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f := fs.running[key]
	if f == nil {
		ctx, stop := context.WithCancel(context.Background())
		f = &feed{key: key, stop: stop, done: make(chan struct{}), next: at.offset, changed: make(chan struct{})}
		fs.running[key] = f
		go func() {
			defer close(f.done)
			err := f.run(ctx, fs.server, at)
			fs.mu.Lock()
			fs.remove(f) // First, so that a reader who sees the end joins a new feed.
			fs.mu.Unlock()
			f.end(err)
		}()
	}
	f.readers++
	fs.server.metrics.readers.Inc()
	return f
}

// leave undoes a join. The last reader stops the feed and waits for it.
func (fs *feeds) leave(f *feed) {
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
		<-f.done
	}
}

// remove makes a feed unavailable to new readers. The caller holds fs.mu.
func (fs *feeds) remove(f *feed) {
	if fs.running[f.key] == f {
		delete(fs.running, f.key)
	}
}

// run adds chunks until it cannot go on, and returns why.
func (f *feed) run(ctx context.Context, s *Server, at position) error {
	for {
		var c *chunk
		began := time.Now()
		err := s.retry(ctx, livePatience, true, func() (err error) {
			c, err = f.read(ctx, s, at)
			return err
		})
		var pause time.Duration
		switch {
		case err != nil:
			failure := api.Classify(err)
			if failure.Class != api.ClassThrottled {
				return err
			}
			pause = max(failure.RetryAfter, maxPause) // A live reader is slowed, but never refused.
		case c.next.lineage != at.lineage:
			return errFeedOver
		case c.empty():
			f.forget()
			pause = maxPause - time.Since(began) // A leader that is stopping does not wait.
		default:
			s.metrics.reads.shared.Inc()
			if f.add(c); c.closed {
				return errFeedOver
			}
			at = c.next
		}
		if pause > 0 {
			s.sleep(ctx, pause)
		}
		if ctx.Err() != nil || s.api.Draining().Err() != nil {
			return api.ErrStopping
		}
	}
}

// read waits for the records at a position.
func (f *feed) read(ctx context.Context, s *Server, at position) (*chunk, error) {
	limited, cancel := context.WithTimeout(ctx, feedReadLimit)
	defer cancel()
	r := f.key.requestAt(at)
	r.Wait = feedWait
	c, err := s.readChunk(limited, s.api.Authority().Broker(), f.key.source, r)
	if err != nil && limited.Err() != nil {
		return nil, meta.Errorf(meta.ErrUnavailable, "the leader of shard %s did not answer in time", f.key.id)
	}
	return c, err
}

func (f *feed) add(c *chunk) {
	c.added = time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.chunks); n > 0 {
		f.chunks[n-1].followed.Store(true)
	}
	f.chunks, f.next = append(f.chunks, c), c.next.offset
	f.bytes += cap(c.data) + chunkMemory
	for len(f.chunks) > 1 && (f.bytes > feedBytes || c.added.Sub(f.chunks[0].added) > feedWait) {
		f.bytes -= cap(f.chunks[0].data) + chunkMemory
		f.chunks[0], f.chunks = nil, f.chunks[1:]
	}
	close(f.changed)
	f.changed = make(chan struct{})
}

// forget frees the chunks of an idle feed.
func (f *feed) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.chunks, f.bytes = nil, 0
}

func (f *feed) end(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
	close(f.changed)
}

// offer is what a feed has for a reader. If no field is set, the reader is behind all chunks.
type offer struct {
	chunk   *chunk          // It begins at the reader's offset.
	missing uint64          // The reader is this many records before the end of a chunk.
	changed <-chan struct{} // The reader is at the tail, and waits for this.
	err     error           // The reader is at the tail, and the feed has ended.
}

func (f *feed) offer(at meta.Offset) offer {
	f.mu.RLock()
	defer f.mu.RUnlock()
	i := sort.Search(len(f.chunks), func(i int) bool { return f.chunks[i].from > at }) - 1
	switch {
	case i >= 0 && f.chunks[i].from == at:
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
