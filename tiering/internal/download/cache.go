package download

import (
	"container/list"
	"context"
	"strings"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/tiering/diskcache"
)

// Cache holds downloaded pieces, evicts the least recently used first, and lets all readers of a piece
// wait for one download. It reports every request to the disk cache, which decides what to store.
//
// A piece is handed to all who wait for it whether or not it fits, and stays valid for its users after
// an eviction. So a cache smaller than one block only costs more requests: it never stops a reader.
type Cache struct {
	ctx        context.Context // Of all downloads. It ends with close.
	cancel     context.CancelFunc
	limit      int64
	disk       *diskcache.Cache // It may be nil.
	diskFolder func(object string) string
	wg         sync.WaitGroup // The goroutines of downloads.
	buffers    batch.Pool

	mu       sync.Mutex
	closed   bool
	used     int64 // The size of all items.
	ahead    int64 // The bytes of all shares.
	reserved int64 // The part of ahead that is held outside the cache.
	items    map[CacheKey]*list.Element
	order    list.List // Of *cacheItem, most recent at the front.
	flights  map[CacheKey]*flight
	passed   passedBlocks

	hits      uint64
	misses    uint64
	evictions uint64
}

type cacheItem struct {
	key   CacheKey
	piece Piece
	size  int64
	share share // Set while the piece was read ahead and no reader has asked for it.
	gets  int64 // How often it was asked for.
}

// flight is a piece that is being downloaded.
type flight struct {
	done    chan struct{} // It is closed when piece and err are set.
	piece   Piece
	err     error
	job     *downloadJob
	waiters int32
	share   share
}

func newCache(limit int64, disk *diskcache.Cache, diskFolder func(object string) string) *Cache {
	ctx, cancel := context.WithCancel(context.Background())
	return &Cache{
		ctx:        ctx,
		cancel:     cancel,
		limit:      limit,
		disk:       disk,
		diskFolder: diskFolder,
		items:      make(map[CacheKey]*list.Element),
		flights:    make(map[CacheKey]*flight),
	}
}

// Get returns a piece, loading it if necessary, and whether the caller had to wait. The load runs on its
// own goroutine: when ctx ends the wait ends, and the download continues while others wait for it, or else for [Linger].
func (c *Cache) Get(ctx context.Context, key CacheKey, load func(context.Context) (Piece, error)) (p Piece, waited bool, err error) {
	p, f, err := c.start(key, load)
	if err != nil {
		return Piece{}, false, err
	}
	waited = f != nil
	if waited {
		p, err = c.wait(ctx, key, f)
	}
	if err != nil {
		return p, waited, err
	}
	if p.Cost == 0 {
		c.disk.Asked(c.diskKey(key), p.Bytes)
	}
	return p, waited, nil
}

// wait returns the result of a flight that the caller has joined.
func (c *Cache) wait(ctx context.Context, key CacheKey, f *flight) (Piece, error) {
	select {
	case <-f.done:
		c.stopWaiting(f, f.err == nil)
		return f.piece, f.err
	case <-ctx.Done():
		c.stopWaiting(f, false)
		return Piece{}, meta.Errorf(meta.ErrUnavailable, "wait for %s: %w", key.Object, context.Cause(ctx))
	}
}

// stopWaiting removes a waiter from a flight. Taken says that the waiter uses the piece.
func (c *Cache) stopWaiting(f *flight, taken bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leave(f.job)
	select {
	case <-f.done:
		if !taken {
			c.Release(f.piece)
		}
	default:
		f.waiters--
	}
}

// Put caches a piece that was not downloaded, unless it is cached or being downloaded.
func (c *Cache) Put(key CacheKey, p Piece) {
	_, f, _ := c.start(key, func(context.Context) (Piece, error) { return p, nil })
	if f != nil {
		c.stopWaiting(f, false)
	}
}

// Release ends one use of a piece. After the last, its buffer serves another download. The call is
// optional: a piece that is not released is left to the garbage collector.
func (c *Cache) Release(p Piece) {
	if p.users == nil {
		return
	}
	if p.users.Add(-1) == 0 {
		c.buffers.Put(p.Bytes)
	}
}

// Has reports whether a piece is cached or being downloaded.
func (c *Cache) Has(key CacheKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.present(key)
}

// Peek returns what a cached index decodes to, or nil. That does not count as a use.
func (c *Cache) Peek(key CacheKey) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok {
		return e.Value.(*cacheItem).piece.Decoded
	}
	return nil
}

// present is [Cache.Has] for a caller that holds c.mu.
func (c *Cache) present(key CacheKey) bool {
	_, cached := c.items[key]
	return cached || c.joinable(key) != nil
}

// joinable returns the flight of a piece, unless there is none or it was cancelled. The caller holds c.mu.
func (c *Cache) joinable(key CacheKey) *flight {
	f := c.flights[key]
	if f == nil || f.job.cancelled() {
		return nil
	}
	return f
}

// start returns the cached piece, or else joins or starts its flight.
func (c *Cache) start(key CacheKey, load func(context.Context) (Piece, error)) (Piece, *flight, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok {
		it := e.Value.(*cacheItem)
		c.giveBack(&it.share)
		c.order.MoveToFront(e)
		c.hits++
		it.gets++
		it.piece.Retain()
		return it.piece, nil, nil
	}
	if f := c.joinable(key); f != nil {
		c.giveBack(&f.share)
		c.hits++
		f.waiters++
		f.job.join()
		return Piece{}, f, nil
	}
	if c.closed {
		return Piece{}, nil, meta.Errorf(meta.ErrUnavailable, "the store is closed")
	}
	c.misses++
	f := &flight{done: make(chan struct{}), waiters: 1, job: c.newJob(1, nil)}
	f.job.join()
	c.flights[key] = f
	c.wg.Go(func() {
		p, err := load(f.job.ctx)
		c.finish(key, f, p, err)
	})
	return Piece{}, f, nil
}

// finish gives the result of a flight to all who wait for it, and caches the piece if it fits.
func (c *Cache) finish(key CacheKey, f *flight, p Piece, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.addUsers(f.waiters + 1)
	f.piece = p
	f.err = err
	current := c.flights[key] == f // A cancelled flight may have been replaced.
	if current {
		delete(c.flights, key)
	}
	close(f.done)
	f.job.taskDone()
	size := p.size()
	cacheable := err == nil && current && size <= c.limit
	if !cacheable {
		c.giveBack(&f.share)
		c.Release(p)
		return
	}
	c.items[key] = c.order.PushFront(&cacheItem{key: key, piece: p, size: size, share: f.share, gets: int64(f.waiters)})
	c.used += size
	c.evict()
}

// evict drops the least recently used pieces until the cache is within its limit. The caller holds c.mu.
func (c *Cache) evict() {
	for c.used > 0 && c.used+c.reserved > c.limit {
		c.drop(c.order.Back())
		c.evictions++
	}
}

// drop removes an item. The caller holds c.mu.
func (c *Cache) drop(e *list.Element) {
	it := c.order.Remove(e).(*cacheItem)
	if it.share.owner != nil {
		it.share.owner.evicted.Store(true)
	}
	c.giveBack(&it.share)
	delete(c.items, it.key)
	c.used -= it.size
	c.Release(it.piece)
}

// Forget drops a piece from memory, if it is cached.
func (c *Cache) Forget(key CacheKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok {
		c.drop(e)
	}
}

// ForgetFolder drops the pieces of all objects in a folder, from memory and from disk.
func (c *Cache) ForgetFolder(folder string) {
	c.disk.Forget(folder)
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := c.order.Front(); e != nil; {
		next := e.Next()
		if strings.HasPrefix(e.Value.(*cacheItem).key.Object, folder) {
			c.drop(e)
		}
		e = next
	}
}

func (c *Cache) diskKey(key CacheKey) diskcache.Key {
	return diskcache.Key{Folder: c.diskFolder(key.Object), Object: key.Object, At: key.At}
}

// readDisk returns n bytes that the disk cache has and that pass the check, or else nil.
func (c *Cache) readDisk(key CacheKey, n int64, check func([]byte) error) []byte {
	return c.disk.Get(c.diskKey(key), n, check)
}

// diskKnows reports whether the disk cache has a piece, or would store it at the next request.
func (c *Cache) diskKnows(key CacheKey) bool { return c.disk.Knows(c.diskKey(key)) }

// stats returns the cache's part of the statistics.
func (c *Cache) stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stats{
		Hits:          c.hits,
		Misses:        c.misses,
		Evictions:     c.evictions,
		CacheBytes:    c.used,
		InFlight:      int64(len(c.flights)),
		AheadBytes:    c.ahead,
		ReservedBytes: c.reserved,
	}
}

// close refuses new downloads, cancels the running ones and waits for them.
func (c *Cache) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
}
