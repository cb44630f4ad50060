package feed

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

const (
	// The most sources of a broker that are read at once.
	maxLogReaders, maxBucketReaders = 8, 32
)

// Service is the part of all feeds that one broker runs. It is safe for concurrent use. It is also a
// prometheus.Collector.
type Service struct {
	Twins Twins // Set before the first use.

	running context.Context
	broker  Broker
	cluster Cluster
	catalog *catalog.Catalog
	purges  *Purges
	log     *slog.Logger
	metrics *metrics
	codec   batch.Codec
	copies  *job.Progress // Of the steps of all sources.

	memory                    *memory.Account
	logReaders, bucketReaders turn

	turn  turn // Orders the calls of Refresh.
	feeds atomic.Pointer[map[string][]*feed]
}

// feed is what a broker has of one feed.
type feed struct {
	*Service
	row    catalog.StreamRow // As it was first read. Only config has the current patterns.
	config atomic.Pointer[catalog.FeedConfig]
	ctx    context.Context // Ends when the feed is deleted.
	cancel context.CancelFunc
	routes []route
	sinks  []sink

	hibernating atomic.Pointer[Lag]    // Of the last pass over the backlog, on the first broker.
	missed      atomic.Pointer[Missed] // What this broker has recently counted.
	sweep       sweep
}

// New returns a service that works from [Service.Run] on, until running ends. The account is charged for
// the copies that the broker has read and not had answered.
func New(running context.Context, b Broker, c Cluster, cat *catalog.Catalog, purges *Purges, copies *memory.Account, log *slog.Logger) *Service {
	s := &Service{
		running: running, broker: b, cluster: c, catalog: cat, purges: purges, log: log, metrics: newMetrics(), turn: make(turn, 1),
		memory: copies, logReaders: make(turn, maxLogReaders), bucketReaders: make(turn, maxBucketReaders),
	}
	s.feeds.Store(&map[string][]*feed{})
	s.copies = job.Track(running, job.Feeds, job.DefaultPatience, s.busySources)
	return s
}

// Run follows the feeds in the catalog, and wakes their hibernating sources.
func (s *Service) Run() error {
	defer s.copies.Close()
	refresh := job.Periodic{
		Name: job.Feeds, Pass: s.Refresh, Delay: job.UntilWoken, Await: job.Changes(s.catalog.Changed, catalog.AreaFeeds),
		Spacing: 5 * minPause, Retry: job.Constant(time.Second),
	}
	return job.RunAll(s.running, refresh.Run, s.runBacklog)
}

// Refresh reads the feeds from the catalog.
func (s *Service) Refresh(ctx context.Context) error {
	if err := s.turn.take(ctx); err != nil {
		return err
	}
	defer s.turn.give()
	rows, err := s.catalog.Feeds().List(ctx, "")
	if err != nil {
		return err
	}
	if len(rows) > 0 {
		s.purges.use() // Readers need the list also while the catalog is unreachable.
	}
	feeds, added := map[string][]*feed{}, map[string]bool{}
	for _, row := range rows {
		f, namespace := s.find(row.Shard(0)), row.Name.Namespace
		if f == nil {
			f, added[namespace] = s.newFeed(row), true
		} else if !f.config.Load().Equal(row.Config.Feed) {
			f.reconfigure(row.Config.Feed)
			added[namespace] = true
		}
		feeds[namespace] = append(feeds[namespace], f)
	}
	for namespace, before := range *s.feeds.Swap(&feeds) {
		for _, f := range before {
			if !slices.Contains(feeds[namespace], f) {
				f.cancel()
			}
		}
	}
	if len(added) > 0 {
		s.broker.Go(func() { s.broker.Examine(added) })
	}
	return nil
}

func (s *Service) newFeed(row catalog.StreamRow) *feed {
	f := &feed{Service: s, row: row, routes: make([]route, row.Shards), sinks: make([]sink, row.Shards)}
	f.config.Store(&row.Config.Feed)
	f.ctx, f.cancel = context.WithCancel(s.running)
	for n := range row.Shards {
		f.routes[n] = route{feed: f, id: row.Shard(n), position: positionName(row.Shard(n))}
		f.sinks[n] = sink{feed: f, id: row.Shard(n), turn: make(turn, 1)}
	}
	return f
}

// positionName differs between the shards of a feed, because a source may be undeleted under another name.
func positionName(feed meta.ShardID) string {
	sum := sha256.Sum256([]byte(feed.Key()))
	return entry.InternalGroup + "feed." + hex.EncodeToString(sum[:8])
}

// find returns the feed that has a shard, or nil.
func (s *Service) find(id meta.ShardID) *feed {
	for _, f := range (*s.feeds.Load())[id.Stream.Namespace] {
		if f.row.Shard(id.Shard) == id && id.Shard < f.row.Shards {
			return f
		}
	}
	return nil
}

// findFresh is find for a feed that this broker may not have heard of yet.
func (s *Service) findFresh(ctx context.Context, id meta.ShardID) (*feed, error) {
	if f := s.find(id); f != nil {
		return f, nil
	}
	err := s.Refresh(ctx)
	if f := s.find(id); f != nil || err != nil {
		return f, err
	}
	return nil, meta.Errorf(meta.ErrDeleted, "feed %s was deleted", id.Stream)
}

// ShardOf returns the shard of a feed that has a source's copies, which is that of its name as a key.
func ShardOf(feed *catalog.StreamRow, source meta.StreamName) meta.ShardID {
	return feed.Shard(batch.ShardOf([]byte(source.String()), int(feed.Shards)))
}

func (f *feed) routeOf(source meta.StreamName) *route {
	return &f.routes[ShardOf(&f.row, source).Shard]
}

// routesOf yields a route for each feed whose patterns match a name.
func (s *Service) routesOf(name meta.StreamName) iter.Seq[*route] {
	return func(yield func(*route) bool) {
		for _, f := range (*s.feeds.Load())[name.Namespace] {
			if f.matches(name) && !yield(f.routeOf(name)) {
				return
			}
		}
	}
}

// Matches reports whether the patterns of any feed match a name. The service may be nil.
func (s *Service) Matches(name meta.StreamName) bool {
	return s != nil && slices.ContainsFunc((*s.feeds.Load())[name.Namespace], func(f *feed) bool { return f.matches(name) })
}

// Matching yields the feeds whose patterns match a name. Their settings may be outdated.
func (s *Service) Matching(name meta.StreamName) iter.Seq[*catalog.StreamRow] {
	return func(yield func(*catalog.StreamRow) bool) {
		for r := range s.routesOf(name) {
			if !yield(&r.row) {
				return
			}
		}
	}
}

// Change says that a source has new records, has a new leader, or was deleted.
type Change struct {
	ID    meta.ShardID
	Shard Shard
	First meta.Offset // Of the new records, or [meta.MaxOffset] if there are none.
	Tail  meta.Offset // The stable offset.
	Time  meta.Micros // Of the last entry.
}

// Notify has the feeds of a source look at it. It does not block or call the shard.
func (s *Service) Notify(c Change) {
	for r := range s.routesOf(c.ID.Stream) {
		r.notify(&c)
	}
}

// Forget drops a source that this broker no longer leads. It does not block or call the shard.
func (s *Service) Forget(id meta.ShardID) {
	for r := range s.routesOf(id.Stream) {
		r.mu.Lock()
		delete(r.sources, id)
		r.mu.Unlock()
	}
}

// turn is a lock, or with a larger capacity a semaphore, that a context can interrupt.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (t turn) give() { <-t }

// do runs f with the turn, unless ctx ends first.
func (t turn) do(ctx context.Context, f func()) {
	if t.take(ctx) == nil {
		defer t.give()
		f()
	}
}
