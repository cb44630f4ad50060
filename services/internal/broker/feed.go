package broker

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// This file adapts the broker and its shards to the interfaces of package feed.

// followerReportAfter lets the last copies of a deleted source arrive before its followers report the rest as missed.
const followerReportAfter = 2 * time.Second

// NewFeeds returns the broker's part of all feeds. The caller runs it.
func (b *Broker) NewFeeds(c feed.Cluster) *feed.Service {
	s := feed.New(b.opts.Group.Context(), feedHost{b}, c, b.opts.Catalog, b.purges, b.opts.Memory.Account(memory.Feeds), b.opts.Logger)
	s.Twins = b.opts.Twins.FeedRules
	b.feeds.Store(s)
	return s
}

// feedsOf returns the service if the shard may be a source, and otherwise nil. s.mu is held.
func (s *shard) feedsOf() *feed.Service {
	if f := s.b.feeds.Load(); f.Matches(s.id.Stream) && !s.config().IsFeed() {
		return f
	}
	return nil
}

// notifyFeeds reports the records of a leading shard from an offset on, or none with [meta.MaxOffset]. s.mu is held.
func (s *shard) notifyFeeds(first meta.Offset) {
	if f := s.feedsOf(); f != nil && s.serving.Load() {
		ends := s.ends()
		f.Notify(feed.Change{ID: s.id, Shard: s.forFeed(), First: first, Tail: ends.Stable(), Time: ends.LastTime})
	}
}

// leaveFeeds is called just before a shard stops leading, and when it ends. s.mu is held.
func (s *shard) leaveFeeds() {
	f, deleted := s.feedsOf(), errors.Is(s.gone, meta.ErrDeleted)
	switch {
	case f == nil:
	case s.serving.Load() && deleted:
		s.notifyFeeds(meta.MaxOffset)
	case s.serving.Load():
		f.Forget(s.id)
	case deleted && (s.settings.known() || slices.ContainsFunc(s.durable.InternalGroups(), isSourcePosition)):
		time.AfterFunc(followerReportAfter, func() { // The shard may have no leader.
			if s.b.drained.Err() == nil && f.Owes(s.id, feedShard{shard: s}) {
				f.Notify(feed.Change{ID: s.id, Shard: feedShard{shard: s}, First: meta.MaxOffset})
			}
		})
	}
}

func isSourcePosition(name string) bool {
	return name != feed.MissedPosition && name != feed.HoldPosition
}

func (s archiveShard) FinishingFeeds() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, used := s.feedsOf(), s.lastUse
	return f != nil && f.Finishing(s.id, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.lastUse == used && s.archive.Retire() {
			s.b.archiver.Wake()
		}
	})
}

func (s archiveShard) FeedBacklog(ctx context.Context) ([]catalog.FeedBacklog, error) {
	s.mu.Lock()
	shard, source := s.forFeed(), !s.config().IsFeed() && !s.id.Stream.Internal()
	s.mu.Unlock()
	if !source {
		return nil, nil
	}
	rows, err := s.b.opts.Catalog.Feeds().List(ctx, s.id.Stream.Namespace)
	if f := s.b.feeds.Load(); len(rows) > 0 && f != nil {
		return f.Backlog(ctx, rows, s.id, shard)
	} else if len(rows) > 0 {
		err = meta.Errorf(meta.ErrUnavailable, "broker %s is still starting", s.b.self.Broker)
	}
	return nil, err
}

// feedHost implements [feed.Broker].
type feedHost struct{ *Broker }

func (h feedHost) Now() meta.Micros { return h.DueClock() }

func (h feedHost) Go(task func()) { h.GoQueue("feed", func(context.Context) { task() }) }

func (h feedHost) First() bool {
	return !slices.ContainsFunc(h.registry.All(), func(other catalog.BrokerRow) bool { return other.ID < h.self.Broker })
}

func (h feedHost) Lead(ctx context.Context, id meta.ShardID) (feed.Shard, error) {
	s, err := h.shardForClient(ctx, id)
	if err == nil {
		err = s.lead(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.forFeedLocking(), nil
}

func (h feedHost) Hibernating(ctx context.Context, id meta.ShardID, position string) (*feed.State, error) {
	state, ends, err := h.hibernatedState(ctx, id)
	if state == nil {
		return nil, err
	}
	st := &feed.State{Lineage: ends.Lineage, Start: ends.Start, Tail: ends.Tail, LastTime: ends.LastTime}
	for _, p := range state.Positions(position) {
		st.Stored = p
	}
	return st, nil
}

func (h feedHost) Timeline(ctx context.Context, id meta.ShardID, current meta.Lineage) (meta.Timeline, error) {
	return h.timeline(ctx, id, current)
}

func (h feedHost) Held(namespace string) iter.Seq[feed.Replica] {
	return func(yield func(feed.Replica) bool) {
		for _, s := range h.shards.unsorted() {
			if s.id.Stream.Namespace != namespace {
				continue
			}
			if r, source := s.replicaForFeed(); source && !yield(r) {
				return
			}
		}
	}
}

func (s *shard) replicaForFeed() (r feed.Replica, source bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r = feed.Replica{ID: s.id, Shard: feedShard{shard: s}}
	if s.serving.Load() {
		r.Waiting = s.recordsBehindTransactions()
	} else {
		r.Unled = !s.ledByRunningBroker()
	}
	return r, s.gone == nil && !s.config().IsFeed()
}

// recordsBehindTransactions returns how many offsets lie between the first open transaction and the last record that
// is neither open nor aborted. s.mu is held.
func (s *shard) recordsBehindTransactions() uint64 {
	ends := s.ends()
	return uint64(ends.Unstable - min(ends.Hidden, ends.Unstable))
}

// ledByRunningBroker reports whether a shard that does not lead knows of a registered broker that does. s.mu is held.
func (s *shard) ledByRunningBroker() bool {
	var leader meta.BrokerID
	if s.awake != nil {
		leader = s.awake.Status().Leader.Broker
	} else if s.asleep != nil {
		leader = s.core().Status().Leader.Broker
	}
	_, running := s.b.registry.Find(leader)
	return running && leader != s.b.self.Broker
}

func (h feedHost) Wake(ctx context.Context, key any, task job.Task) error {
	return h.wakes.Offer(ctx, key, func(ctx context.Context) error {
		h.awaitCapacity(ctx)
		return task(ctx)
	})
}

func (h feedHost) Examine(namespaces map[string]bool) {
	for _, s := range h.shards.unsorted() {
		if namespaces[s.id.Stream.Namespace] && s.examineForFeeds() {
			h.wakes.AddAfter(wakeKey{s.id, forFeeds}, time.Second, s.leadForFeeds)
		}
	}
}

// leadForFeeds finds a leader for a source that is behind. After a start, a shard otherwise gets one only when it is used.
func (s *shard) leadForFeeds(ctx context.Context) error {
	if !s.examineForFeeds() || !s.b.feeds.Load().Owes(s.id, feedShard{shard: s}) {
		return nil
	}
	err := s.lead(ctx)
	if elsewhere(err) && !errors.Is(err, meta.ErrUnavailable) {
		return nil
	}
	return err
}

// examineForFeeds tells the feeds of a source that leads, and reports whether it is one that does not.
func (s *shard) examineForFeeds() (unled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notifyFeeds(meta.MaxOffset)
	return s.gone == nil && !s.serving.Load() && s.feedsOf() != nil
}

// feedShard implements [feed.Shard]. Its epoch is 0 if the replica does not lead.
type feedShard struct {
	*shard
	of    meta.Lineage
	epoch meta.Epoch
}

// forFeed returns the view of the current leadership. s.mu is held.
func (s *shard) forFeed() feedShard { return feedShard{s, s.durable.Lineage(), s.durable.Promise()} }

func (s *shard) forFeedLocking() feedShard {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.forFeed()
}

// ended returns an error if the leadership is over. s.mu is held.
func (s feedShard) ended() error {
	if s.gone == nil && (!s.serving.Load() || s.forFeed() != s) {
		return termEnded(s.id)
	}
	return s.gone
}

func (s feedShard) State(position string) (feed.State, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.durable.View()
	st := feed.State{Lineage: s.durable.Lineage(), Start: s.seen.Start, Archived: v.Archived, LastTime: v.LastTime, Deleted: errors.Is(s.gone, meta.ErrDeleted)}
	st.Inherited = s.inherited
	end, transactions := s.seen.Offset, s.durable.Transactions()
	if s.epoch == 0 { // It may not know of the last commits.
		end, transactions = v.Next, s.durable.TransactionsAtEnd()
	}
	st.End = max(end, st.Start)
	st.Tail = max(transactions.Stable(end), st.Start)
	if visible := end - min(transactions.Hidden(), end); st.Deleted && visible > st.Tail {
		st.Stranded = visible - st.Tail
		st.Tail = visible
	}
	if position != "" {
		for _, p := range s.durable.Positions(position) {
			st.Stored = p
		}
	}
	return st, s.ended()
}

func (s feedShard) Recovered(ctx context.Context) (meta.Offset, error) {
	st, known := s.knownStream()
	if !known {
		var err error
		if st, err = s.b.streams.Get(ctx, s.id.Stream, s.id.Incarnation); err != nil {
			return 0, err
		}
	}
	return st.Config.Recovered.Of(s.id.Shard), nil
}

func (s feedShard) Positions() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable.InternalGroups()
}

func (s feedShard) Store(ctx context.Context, position string, offset meta.Offset, metadata string) error {
	p := (&Commit{Group: position, Offset: offset, Metadata: metadata, Forget: metadata == "", Rewind: true}).proposal()
	p.Internal = true
	release, err := s.reserve(ctx, p.Kind, int64(256+len(metadata)))
	if err != nil {
		return err
	}
	answered := make(chan error, 1)
	s.mu.Lock()
	if err := s.ended(); err != nil {
		answered <- err
	} else {
		s.proposeLocked(p, nil, nil, func(a replica.Answer) { answered <- a.Err })
	}
	s.mu.Unlock()
	release()
	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnknown, "shard %s: a position was not committed in time: %w", s.id, context.Cause(ctx))
	}
}

func (s feedShard) Open() *reader.Cursor { return s.b.cursors.OpenOn(s.id, s.forReader()) }

func (s feedShard) Append(ctx context.Context, data []byte, at meta.Offset, done func(error)) error {
	a := Append{
		Batch:      data,
		Level:      replica.Quorum,
		Conditions: Conditions{ExpectedOffset: &at, Guard: s.ended},
	}
	return s.b.Append(ctx, s.id, a, func(_ Result, err error) { done(err) })
}

func (s feedShard) Drain(ctx context.Context) error {
	t, err := s.term()
	if err != nil {
		return err
	}
	return t.Drain(ctx)
}

func (s feedShard) Archive(ctx context.Context) error {
	if _, err := s.archive.Flush(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended()
}
