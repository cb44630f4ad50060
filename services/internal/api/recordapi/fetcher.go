package recordapi

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

const (
	// maxLocating and maxReading bound the jobs of one fetcher. A page that was read counts until
	// it is delivered.
	maxLocating, maxReading = 64, 16
	// jobTimeout bounds one job.
	jobTimeout = 20 * time.Second
	// keepUnused is how long a fetcher keeps its place in a shard that is not asked for.
	keepUnused = 30 * time.Second
	// maxUnused is how many such shards it keeps at most.
	maxUnused = 4096
	// minPageCharge is the least memory that is charged for a page, which keeps its whole block alive.
	minPageCharge = 1 << 20
)

// FetcherOptions configure a [Fetcher]. The zero value limits no memory and contains no panic.
type FetcherOptions struct {
	// Memory is charged for each page from the start of its read until its delivery. Between two
	// calls, the pool can take that memory back.
	Memory      *budget.Pool
	MemoryLimit int64
	// Contain runs the fetcher's work on other goroutines. If it recovers from a panic, it must end
	// the context of the current call and discard its result.
	Contain func(func())
}

// Fetcher reads many shards for one client, in a series of calls of [Fetcher.Fetch].
//
// The goroutine of a call reads what is in this broker's log. Everything that may wait for the
// network is a job on another goroutine: locating a shard, and reading a page from the bucket. A job
// may outlast its call, and the next call takes its result. A slow bucket or an election therefore
// delays only the shards that need it.
type Fetcher struct {
	*state
	opts     FetcherOptions
	changed  chan struct{}      // Holds a token if a shard may have changed.
	finished chan *fetchedShard // Has room for every running job.

	mu                sync.Mutex // Held for a whole call.
	shards            map[fetchKey]*fetchedShard
	redirects         map[api.ShardName]redirection // They outlast the places in the shards.
	locating, reading jobLane
	memory            budget.Share // Of all pages.
	calls             uint64
	swept             time.Time
	idle              *time.Timer
}

// jobLane limits one kind of job. Shards get their turn in order, also over several calls.
type jobLane struct {
	queue   []*fetchedShard
	running int
	free    int
}

// fetchKey is a shard as a request names it.
type fetchKey struct {
	name        api.ShardName
	incarnation meta.Incarnation // See [FetchShard].
}

// fetchedShard is a fetcher's place in one shard.
type fetchedShard struct {
	fetchKey
	call uint64 // The last call that asked for the shard.
	slot int    // Its position in that call's request.
	used time.Time
	// offset is the offset that the call asked for, and moved says that the call before asked for another.
	offset meta.Offset
	moved  bool
	// head is the last head that was seen. It is what a call reports while a job runs.
	head      reader.Head
	headKnown bool

	queued  *jobLane // The lane in which the shard waits or runs, or nil.
	running bool
	cancel  context.CancelFunc // Ends the running job.

	// The following fields belong to the job while one runs.
	reader     *reader.Passive
	ask        reader.AskLeader // Nil unless a follower may serve the client.
	err        error            // The failure of the last job that located the shard.
	page       *fetchedPage
	expiring   *catalog.StreamRow // The reader's stream, if that expires.
	timestamps catalog.TimestampTypes
}

// fetchedPage is a job's read of a page, and then its result.
type fetchedPage struct {
	id          meta.ShardID
	from        meta.Offset
	maxBytes    int
	charged     int64
	uncommitted bool
	reader.Page
	err error
}

// NewFetcher returns a fetcher, which the caller must close.
func (s Service) NewFetcher(o FetcherOptions) *Fetcher {
	if o.Memory == nil {
		o.Memory, o.MemoryLimit = new(budget.Pool), math.MaxInt64
	}
	if o.Contain == nil {
		o.Contain = func(f func()) { f() }
	}
	f := &Fetcher{
		state: s.state, opts: o, changed: make(chan struct{}, 1), finished: make(chan *fetchedShard, maxLocating+maxReading),
		shards: map[fetchKey]*fetchedShard{}, locating: jobLane{free: maxLocating}, reading: jobLane{free: maxReading}, swept: time.Now(),
	}
	// Open shards keep objects from being deleted, so a client that stops fetching loses them.
	f.idle = time.AfterFunc(keepUnused, func() {
		if f.mu.TryLock() { // Otherwise a call has begun, which sets the timer again.
			defer f.mu.Unlock()
			o.Contain(f.forgetAll)
		}
	})
	return f
}

// Close ends the jobs and waits for them. No call may be running.
func (f *Fetcher) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.idle.Stop()
	f.forgetAll()
}

// resume begins a call.
func (f *Fetcher) resume() {
	if f.opts.Memory.Arrived(&f.memory) != nil {
		f.forgetAll()
	}
	f.idle.Stop()
	f.calls++
}

// pause ends a call. The pages wait for the next one, unless other clients need their memory.
func (f *Fetcher) pause() {
	f.idle.Reset(keepUnused)
	if f.memory.Held() > 0 {
		f.opts.Memory.Arriving(&f.memory, func() { f.idle.Reset(0) })
	}
}

// forgetAll ends the jobs, closes all shards and frees all pages.
func (f *Fetcher) forgetAll() {
	defer f.opts.Memory.Release(&f.memory)
	for _, s := range f.shards {
		if s.running {
			s.cancel()
		}
	}
	for f.locating.running+f.reading.running > 0 {
		f.finish(<-f.finished)
	}
	f.calls++
	f.tidy(true)
}

// Len returns the number of shards in which the fetcher keeps its place.
func (f *Fetcher) Len() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.shards)
}

// shard returns the place in a shard, which it creates at the first use.
func (f *Fetcher) shard(key fetchKey) *fetchedShard {
	s := f.shards[key]
	if s == nil {
		s = &fetchedShard{fetchKey: key}
		f.shards[key] = s
	}
	return s
}

// tidy takes the results of finished jobs, and frees what the current call does not ask for. With
// all, it closes every such shard, and otherwise those that were not used for some time.
func (f *Fetcher) tidy(all bool) {
	for len(f.finished) > 0 {
		f.finish(<-f.finished)
	}
	for _, l := range [...]*jobLane{&f.locating, &f.reading} {
		l.queue = slices.DeleteFunc(l.queue, func(s *fetchedShard) bool {
			if s.call != f.calls || s.moved && l == &f.reading {
				s.queued = nil
			}
			return s.queued == nil
		})
	}
	now := time.Now()
	if !all && f.reading.free > 0 && now.Sub(f.swept) < keepUnused {
		return
	}
	f.swept = now
	for name, s := range f.shards {
		if s.call == f.calls || s.running {
			continue
		}
		if f.dropPage(s); all || now.Sub(s.used) >= keepUnused {
			s.closeReader()
			delete(f.shards, name)
		}
	}
}

// forgetUnlocated bounds what stays in memory of the shards that a call has not found, which need not
// exist. The first maxUnused of those that wait for a job keep their turn.
func (f *Fetcher) forgetUnlocated() {
	queue := f.locating.queue
	if len(queue) <= maxUnused {
		return
	}
	for _, s := range queue[maxUnused:] {
		s.queued = nil
	}
	f.locating.queue = slices.Clone(queue[:maxUnused])
	kept := map[fetchKey]*fetchedShard{} // A map does not shrink.
	for name, s := range f.shards {
		if s.queued != nil || s.reader != nil || s.page != nil {
			kept[name] = s
		}
	}
	f.shards = kept
}

func (s *fetchedShard) closeReader() {
	if s.reader != nil {
		s.reader.Close()
		s.reader = nil
	}
}

// newPage returns a page that is charged to the pool, or nil if it does not fit. Pages leave space
// for the responses that deliver them, and a fetcher's further pages for the first ones of others.
func (f *Fetcher) newPage(from meta.Offset, maxBytes int) *fetchedPage {
	charge, limit, grow := max(int64(maxBytes), minPageCharge), f.opts.MemoryLimit/2, f.opts.Memory.TryGrow
	if f.memory.Held() == 0 { // Only the first page is needed for progress, and worth cutting off a client.
		limit, grow = limit+limit/2, f.opts.Memory.GrowOrReclaim
	}
	if !grow(&f.memory, charge, limit) {
		return nil
	}
	return &fetchedPage{from: from, maxBytes: maxBytes, charged: charge}
}

// dropPage frees the result of a read.
func (f *Fetcher) dropPage(s *fetchedShard) {
	if s.page == nil {
		return
	}
	if s.reader != nil {
		s.reader.Release()
	}
	f.opts.Memory.Shrink(&f.memory, f.memory.Held()-s.page.charged)
	s.page = nil
	f.reading.free++
}

// enqueue makes a shard wait for a job.
func (l *jobLane) enqueue(s *fetchedShard) {
	s.queued, l.queue = l, append(l.queue, s)
}

// ready reports whether the job of the first shard in the queue may start.
func (l *jobLane) ready() bool { return l.free > 0 && len(l.queue) > 0 }

// next takes that shard from the queue.
func (l *jobLane) next() *fetchedShard {
	s := l.queue[0]
	l.queue[0], l.queue = nil, l.queue[1:]
	l.free--
	l.running++
	s.running = true
	return s
}

// start runs a job. The fetcher waits for it by receiving from f.finished.
func (f *Fetcher) start(s *fetchedShard, job func(context.Context, *fetchedShard)) {
	ctx, cancel := context.WithTimeout(context.Background(), jobTimeout)
	s.cancel = cancel
	go func() {
		f.opts.Contain(func() { job(ctx, s) })
		cancel()
		f.finished <- s
	}()
}

// finish takes a shard back from its job.
func (f *Fetcher) finish(s *fetchedShard) {
	if s.queued.running--; s.queued == &f.locating {
		f.locating.free++
	} else if p := s.page; len(p.Entries) > 0 { // The first batch may exceed the page's limit.
		excess := max(0, int64(len(p.Entries[0].Payload))-p.charged)
		f.opts.Memory.TryGrow(&f.memory, excess, math.MaxInt64)
		p.charged += excess
	}
	s.queued, s.running, s.cancel = nil, false, nil
}

// locate is the job that finds a shard, also after its stream was created again if no incarnation is named.
func (f *Fetcher) locate(ctx context.Context, s *fetchedShard) {
	defer f.renew(ctx, s)
	if s.reader != nil {
		s.reader.AllowFollower(s.ask)
		if _, s.err = s.reader.Locate(ctx); !errors.Is(s.err, meta.ErrDeleted) {
			return
		}
		s.closeReader()
	}
	s.reader, _, s.err = f.core.OpenPassive(ctx, s.name, s.incarnation, f.changed, s.ask)
	s.expiring = nil
	if s.err != nil {
		return
	}
	if st, err := f.broker.Streams().Get(ctx, s.name.Stream, s.reader.ID().Incarnation); err == nil {
		s.timestamps = st.Config.TimestampTypes()
		if st.Config.Expires() {
			s.expiring = new(st.StreamRow)
		}
	}
}

// renew renews the TTL of a located shard's stream.
func (f *Fetcher) renew(ctx context.Context, s *fetchedShard) {
	if s.err == nil && s.expiring != nil {
		s.err = f.core.CheckExpiry(ctx, s.expiring, true)
	}
}

// read is the job that reads a page which is not in the log.
func (f *Fetcher) read(ctx context.Context, s *fetchedShard) {
	if s.reader.Asleep() { // Only the catalog knows that the stream has not been deleted or trimmed.
		if head, err := s.reader.Locate(ctx); err != nil || s.page.from >= head.Tail {
			return // The call finds that the head has changed, and drops the page.
		}
	}
	p := s.page
	p.id = s.reader.ID()
	s.reader.ShowUncommitted(p.uncommitted)
	p.Page, p.err = s.reader.Read(ctx, p.from, p.maxBytes)
}
