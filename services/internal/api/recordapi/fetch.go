package recordapi

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

const (
	// maxFetchBytes bounds the batches of one fetch.
	maxFetchBytes = 16 << 20
	// maxJoinedBytes is the size up to which the log's index joins batches. The first of them may
	// fit although all together do not.
	maxJoinedBytes = 128 << 10
	// A fetch that could be answered still waits for the jobs that it has asked for itself: up to
	// briefGrace if it has something to report, and otherwise up to longGrace.
	briefGrace, longGrace = 100 * time.Millisecond, 500 * time.Millisecond
	// firstGrace is how long it waits for a shard that the fetcher has never located. The alternative is
	// an error, on which some clients leave their group and read records again.
	firstGrace = 3 * time.Second
)

// FetchRequest reads shards of one namespace.
type FetchRequest struct {
	Namespace string
	Zone      string       // The client's zone, in which a follower may serve it.
	Shards    []FetchShard // Earlier shards are served first.
	// Uncommitted also returns open and aborted records.
	Uncommitted bool
	// The fetch returns when it has MinBytes, when a limit is reached, when a shard fails, or after Wait.
	MinBytes int
	Wait     time.Duration
	// MaxBytes limits the batches of all shards together. The first batch of a fetch exceeds the
	// limits if it has to, so that a client always makes progress.
	MaxBytes int
	// Reserve, unless it is nil, is asked before the result grows by n bytes. It cannot refuse a first
	// batch that was read ahead.
	Reserve func(n int) bool
	// Buffers, unless it is nil, provides the memory of the result's batches. The caller may put it back.
	Buffers *batch.Pool
	// Lend, unless it is nil, allows [FetchedShard.Lent]. It is asked whether n reserved bytes may keep held bytes of memory.
	Lend func(n, held int) bool
}

// FetchShard is the part of a fetch that concerns one shard.
type FetchShard struct {
	Stream      string           // The name within the namespace.
	Incarnation meta.Incarnation // Zero means the one that has the name now.
	Shard       uint32
	Offset      meta.Offset
	MaxBytes    int
	Believed    meta.LeaderEpoch // See [OffsetRequest].
}

// FetchResult is the result of a fetch.
type FetchResult struct {
	Shards   []FetchedShard // In the order of the request.
	Throttle time.Duration  // How long the client must pause to keep to its namespace's quota.
	Held     int            // The memory that the lent bytes keep.

	releases []func()
}

// Release says that the lent bytes are no longer used. Call it at most once.
func (r *FetchResult) Release() {
	for _, release := range r.releases {
		release()
	}
}

// FetchedShard is what a fetch has read of one shard. If Err is set, only Preferred is valid.
type FetchedShard struct {
	Err error
	reader.Head
	// Batches holds whole batches, one after the other. The first may begin below the requested
	// offset. Their headers have the leader epoch by which a client identifies its position.
	Batches []byte
	// Lent are the parts of large batches that were left out of Batches, to save copying them.
	Lent Splices
	// GapEnd is set if there are no batches because compaction has removed all records from the
	// requested offset up to this one.
	GapEnd meta.Offset
	// Aborted says that the gap has aborted records.
	Aborted bool
	// Preferred is set if there are no batches because the client should read from this broker: a
	// follower in its zone, or with Err the leader.
	Preferred meta.BrokerID
}

// fetch is one call of [Fetcher.Fetch].
type fetch struct {
	*Fetcher
	request  *FetchRequest
	results  []FetchedShard
	slots    []fetchSlot
	held     int
	releases []func()

	firstGrace time.Duration

	size, maxBytes    int
	full              bool // Nothing more may be read.
	starved           bool // It is full for lack of memory.
	urgent            bool // A shard has failed, or has more records than this fetch can deliver.
	locates, readings int  // The jobs that this call has asked for and that have not finished.
}

// fetchSlot is the progress of one shard of a fetch.
type fetchSlot struct {
	shard   *fetchedShard
	feed    reader.Purges // Nil unless the shard belongs to a feed.
	next    meta.Offset
	size    int    // Of the delivered batches.
	changes uint64 // The shard's changes when it was last examined.
	purges  uint64 // The version of feed before the first of those batches was read.
	due     bool   // It must be examined even without a change.
	checked bool   // The shard's head was found valid, and has not been used yet.
	done    bool
	first   bool // No earlier call has asked for it.
	located bool // It was located during this fetch.
	awaited *int // The count of the fetch that includes its job, or nil.
}

// Fetch returns the batches of several shards that this broker leads or that hibernate. It waits on
// one channel and one timer, however many shards it has. Each shard needs the verb read.
func (f *Fetcher) Fetch(ctx context.Context, by api.Caller, r FetchRequest) FetchResult {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resume()
	defer f.pause()

	c := &fetch{
		Fetcher: f, request: &r, results: make([]FetchedShard, len(r.Shards)), slots: make([]fetchSlot, len(r.Shards)),
		maxBytes: min(r.MaxBytes, maxFetchBytes), firstGrace: firstGrace,
	}
	c.authorize(ctx, by)
	f.tidy(len(f.shards) > len(r.Shards)+maxUnused)
	throttle := c.admit(ctx, by)
	c.run(ctx)
	if c.starved && c.size == 0 {
		c.dropPages() // Those of shards that the client no longer asks for may be in the way.
	}
	c.conclude(access.Revoked(ctx))
	f.forgetUnlocated()
	if c.size > 0 {
		throttle = f.core.ChargeOutTo(r.Zone, r.Namespace, c.size)
	}
	return FetchResult{Shards: c.results, Throttle: throttle, Held: c.held, releases: c.releases}
}

// authorize gives each shard that the caller may read its slot.
func (c *fetch) authorize(ctx context.Context, by api.Caller) {
	var name meta.StreamName
	var err error
	now := time.Now()
	for i, r := range c.request.Shards {
		if i == 0 || r.Stream != name.Name {
			name = meta.StreamName{Namespace: c.request.Namespace, Name: r.Stream}
			_, _, err = c.core.AuthorizeStream(ctx, by, access.Read, api.StreamRef{Name: name.String()})
		}
		if err != nil {
			c.fail(i, err)
			continue
		}
		s := c.shard(fetchKey{api.ShardName{Stream: name, Shard: r.Shard}, r.Incarnation})
		if s.call == c.calls {
			c.fail(i, meta.Invalidf("the request names shard %d of stream %s twice", r.Shard, name))
			continue
		}
		c.slots[i] = fetchSlot{shard: s, next: r.Offset, due: true, first: s.call == 0}
		s.call, s.slot, s.used, s.offset, s.moved = c.calls, i, now, r.Offset, s.offset != r.Offset
		if s.moved && s.running && s.queued == &c.reading {
			s.cancel()
		}
	}
}

// admit applies the namespace's rate of bytes out. Above it, the fetch reads nothing, and admit
// returns the time until it may.
func (c *fetch) admit(ctx context.Context, by api.Caller) time.Duration {
	namespace := c.request.Namespace
	if !c.limitsReads(namespace) || !slices.ContainsFunc(c.slots, func(s fetchSlot) bool { return s.shard != nil }) {
		return 0
	}
	c.maxBytes = min(c.maxBytes, int(c.core.PageLimit(namespace)))
	if err := c.core.AdmitOut(ctx, by, namespace); err != nil {
		c.full = true
		return api.Classify(err).RetryAfter
	}
	return 0
}

// run examines the shards until the fetch can be answered.
func (c *fetch) run(ctx context.Context) {
	began := time.Now()
	timer := time.NewTimer(c.request.Wait)
	defer timer.Stop()
	for {
		c.examine(c.locateIfNeeded)
		// Reading waits briefly for the shards that are being located, so that the order of the request
		// decides which shards get the bytes.
		waited := time.Since(began)
		wait, serving := briefGrace, c.locates == 0 || waited >= briefGrace
		if serving {
			c.examine(c.serve)
		}
		if c.startJobs(); serving {
			wait = c.patience()
		}
		if waited >= wait {
			return
		}
		timer.Reset(wait - waited)
		select {
		case <-c.changed:
		case s := <-c.finished:
			for c.take(s); len(c.finished) > 0; {
				c.take(<-c.finished)
			}
		case <-timer.C:
		case <-ctx.Done():
			return
		case <-c.core.Draining.Done():
			return
		}
	}
}

// patience returns how long the fetch may last in its present state.
func (c *fetch) patience() time.Duration {
	if c.starved && c.size == 0 {
		return briefGrace // The client's next fetch tries again. An answer at once would make it spin.
	}
	wait, grace := c.request.Wait, longGrace
	if c.urgent || c.size > 0 {
		grace = briefGrace
	}
	if c.urgent || c.size >= c.request.MinBytes || c.size > 0 && c.full || len(c.slots) == 0 {
		wait = 0
	}
	if c.locates > 0 && slices.ContainsFunc(c.slots, func(s fetchSlot) bool { return s.first && !s.done && !s.shard.headKnown }) {
		grace = max(grace, c.firstGrace)
	}
	if c.locates > 0 || c.readings > 0 && !c.full {
		return max(wait, grace)
	}
	return wait
}

// examine calls step for each shard that may have news, in the order of the request.
func (c *fetch) examine(step func(i int)) {
	for i := range c.slots {
		slot := &c.slots[i]
		if s := slot.shard; !slot.done && s.queued == nil && (slot.due || s.reader.Changes() != slot.changes) {
			step(i)
		}
	}
}

// locateIfNeeded asks for a job if a shard cannot be served from what the fetcher knows.
func (c *fetch) locateIfNeeded(i int) { _, c.slots[i].checked = c.head(i) }

// head returns the head of a shard that can be served. Otherwise it fails the shard or asks for a job.
func (c *fetch) head(i int) (head reader.Head, ok bool) {
	slot, r := &c.slots[i], &c.request.Shards[i]
	s := slot.shard
	if err := s.err; err != nil {
		s.err, s.headKnown = nil, false
		c.dropPage(s)
		c.fail(i, err)
		return head, false
	}
	freshness := reader.Unknown
	if slot.due = true; s.reader != nil {
		slot.changes = s.reader.Changes()
		head, freshness = s.reader.Head()
	}
	if s.reader != nil && s.reader.OnFollower() {
		c.request.Wait = min(c.request.Wait, reader.FollowerInterval)
	}
	if s.expiring != nil {
		expiry := c.broker.Expiry()
		c.request.Wait = min(c.request.Wait, expiry.Interval(s.expiring)) // The next fetch renews the TTL in time.
		c.firstGrace = min(c.firstGrace, expiry.Interval(s.expiring))
		if !slot.located && expiry.Due(s.expiring) {
			freshness = reader.Unknown // The job that locates the shard renews its stream.
		}
	}
	err := checkLeaderEpoch(r.Believed, head.LeaderEpoch())
	if err == nil && (slot.next > head.Next || head.StartKnown && slot.next < head.Start) {
		err = &meta.OffsetOutOfRange{Asked: slot.next, Start: head.Start, End: head.Tail}
	}
	switch {
	case len(c.results[i].Batches) > 0 && (freshness != reader.Current || err != nil):
		slot.done, c.urgent = true, true
	case freshness == reader.Unknown:
		// A shard that is being woken or compared with its leader keeps its head meanwhile, which spares the client an error.
		s.headKnown = s.headKnown && s.reader != nil && (s.reader.Asleep() || s.reader.OnFollower())
		c.await(slot, &c.locating, &c.locates)
	case err != nil && !slot.located: // A refusal must not rest on old knowledge.
		s.headKnown = false
		c.await(slot, &c.locating, &c.locates)
	case err != nil:
		c.dropPage(s)
		c.fail(i, err)
	case freshness == reader.Aged && !slot.located && s.page != nil:
		c.await(slot, &c.locating, &c.locates)
	case freshness == reader.Aged && !slot.located && slot.next >= head.Tail:
		c.locating.enqueue(s)
	default:
		s.head, s.headKnown = head, true
		return head, true
	}
	return head, false
}

// serve adds what can be had without waiting to the result of a shard.
func (c *fetch) serve(i int) {
	slot := &c.slots[i]
	s := slot.shard
	head, ok := s.head, slot.checked && s.reader.Changes() == slot.changes
	slot.checked = false
	if !ok {
		head, ok = c.head(i)
	}
	if !ok || c.redirect(i) {
		return
	}
	slot.due = false
	s.reader.ShowUncommitted(c.request.Uncommitted)
	if slot.feed = s.reader.Purges(); slot.feed != nil && len(c.results[i].Batches) == 0 {
		slot.purges = slot.feed.Version()
	}
	end := c.end(head)
	if p := s.page; p != nil && (p.id != s.reader.ID() || p.from != slot.next || p.uncommitted != c.request.Uncommitted ||
		p.err == nil && p.Lineage != head.Lineage) {
		c.dropPage(s)
	}
	if slot.next >= end {
		c.dropPage(s)
		s.reader.CloseArchive()
	}
	for !c.full && !slot.done && slot.next < end {
		if s.page != nil {
			c.deliverPage(i, head)
			continue
		}
		if c.endsAtLimit(i) {
			return
		}
		page := s.reader.ReadLocal(slot.next, c.space(i))
		switch {
		case len(page.Entries) > 0:
			c.deliver(i, head, page.Entries, s.reader.HoldLocal)
			s.reader.Release()
		case page.Next > slot.next:
			c.skipGap(i, head, &page)
			s.reader.Release()
		case len(c.results[i].Batches) > 0: // The rest is in the bucket, and the next fetch asks for it.
			slot.done, c.urgent = true, true
		default:
			c.await(slot, &c.reading, &c.readings)
			return
		}
	}
}

// endsAtLimit ends a shard's part in the fetch if the log's index shows that its next read would not fit.
func (c *fetch) endsAtLimit(i int) bool {
	if c.size == 0 {
		return false
	}
	slot := &c.slots[i]
	next := slot.shard.reader.PeekLocal(slot.next)
	if next <= c.space(i) || slot.size == 0 && next <= maxJoinedBytes {
		return false
	}
	slot.done, c.urgent, c.full = true, true, c.size+next > c.maxBytes
	return true
}

// end returns the offset below which the fetch may read a shard.
func (c *fetch) end(head reader.Head) meta.Offset {
	if c.request.Uncommitted {
		return head.Tail
	}
	return head.Stable()
}

// await asks for a job for which the fetch waits a little, even if it could be answered.
func (c *fetch) await(slot *fetchSlot, l *jobLane, count *int) {
	l.enqueue(slot.shard)
	slot.awaited = count
	*count++
}

func (c *fetch) startJobs() {
	for c.locating.ready() {
		s := c.locating.next()
		c.slots[s.slot].located = true
		s.ask = c.askLeader(c.request.Zone)
		c.start(s, c.locate)
	}
	for !c.full && c.reading.ready() {
		s := c.reading.queue[0]
		s.page = c.newPage(c.slots[s.slot].next, max(1, min(c.request.Shards[s.slot].MaxBytes, c.maxBytes, batch.MaxBatch)))
		if s.page == nil {
			c.starved = c.reading.running == 0 // Otherwise the end of a job brings another attempt.
			c.full = c.starved
			return
		}
		s.page.uncommitted = c.request.Uncommitted
		c.start(c.reading.next(), c.read)
	}
}

// dropPages frees the pages that have been read.
func (c *fetch) dropPages() {
	for _, s := range c.shards {
		if !s.running {
			c.dropPage(s)
		}
	}
}

// take receives a shard from its job.
func (c *fetch) take(s *fetchedShard) {
	c.finish(s)
	if s.call != c.calls {
		c.dropPage(s)
		return
	}
	slot := &c.slots[s.slot]
	if slot.due = true; slot.awaited != nil {
		*slot.awaited--
		slot.awaited = nil
	}
}

// fail ends a shard's part in the fetch. Batches that were read before are still delivered, and the
// next fetch meets the failure.
func (c *fetch) fail(i int, err error) {
	if len(c.results[i].Batches) == 0 {
		c.results[i].Err, c.results[i].Preferred = err, c.leaderFor(err)
	}
	c.slots[i].done, c.urgent = true, true
}

// purgedMeanwhile reports whether a feed's source may have been purged while the fetch waited with the shard's first batches.
func (slot *fetchSlot) purgedMeanwhile() bool {
	return slot.feed != nil && (slot.feed.Version() != slot.purges || !slot.feed.Confirmed())
}

var errLocating = meta.Errorf(meta.ErrUnavailable, "the shard's leader is not known yet: try again")

// conclude completes the results. If the caller's credential has ended, they carry only that.
func (c *fetch) conclude(revoked error) {
	for i, slot := range c.slots {
		result := &c.results[i]
		if len(result.Batches) > 0 && slot.purgedMeanwhile() {
			*result = FetchedShard{} // The client's next fetch reads them again.
		}
		switch {
		case revoked != nil:
			*result = FetchedShard{Err: revoked}
		case result.Err != nil, len(result.Batches) > 0, result.GapEnd > 0:
		case slot.shard.headKnown:
			result.Head = slot.shard.head
		default:
			result.Err = errLocating
		}
	}
}
