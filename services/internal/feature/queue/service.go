package queue

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/share"
	"github.com/varve-io/varve/services/internal/base/ttlcache"
	"github.com/varve-io/varve/services/internal/replica"
)

// Service is the part of all queues that one broker runs. It is safe for concurrent use. It is
// also a prometheus.Collector.
type Service struct {
	host     Host
	log      *slog.Logger
	draining context.Context
	metrics  *metrics
	codec    batch.Codec
	backlogs backlogs
	memory   share.Pool // Of all lanes.

	mu        sync.Mutex
	lanes     map[laneKey]*lane
	pollers   *ttlcache.Cache[Ref, *poller]
	streaks   *ttlcache.Cache[Ref, Streak]
	exchanged *ttlcache.Cache[Ref, struct{}] // The queues whose streaks were just exchanged.
	reasons   *ttlcache.Cache[failureKey, string]
	met       *ttlcache.Cache[metKey, meta.Micros] // Up to which time the preconditions of lanes are met.
}

type laneKey struct {
	shard meta.ShardID
	group string
}

// New returns a service. It starts goroutines only for queues that are in use. Waiting calls end
// when draining does. Namespaces share the given limit, unless it is 0, and are charged to the account.
func New(draining context.Context, host Host, limit int64, account *memory.Account, log *slog.Logger) *Service {
	return &Service{
		host: host, log: log, draining: draining, metrics: newMetrics(), memory: share.Pool{Limit: limit, Account: account},
		lanes: map[laneKey]*lane{}, pollers: ttlcache.New[Ref, *poller](time.Minute, 10_000),
		streaks: ttlcache.New[Ref, Streak](time.Minute, 10_000), backlogs: backlogs{all: map[backlogKey]*backlog{}},
		exchanged: ttlcache.New[Ref, struct{}](exchangeEvery, 10_000), reasons: ttlcache.New[failureKey, string](reasonAge, keptReasons),
		met: ttlcache.New[metKey, meta.Micros](time.Hour, 10_000),
	}
}

// Memory returns what the queues of a namespace hold on this broker.
func (s *Service) Memory(namespace string) share.Usage { return s.memory.Usage(namespace) }

// Resume starts the lane of a queue in the background; see [NeedsLane]. After a failure, the next
// receive or description starts it.
func (s *Service) Resume(q Ref, id meta.ShardID) {
	s.host.Go("queue resume", func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		_, _ = Ask(ctx, s.poll, q, id, WaitRequest{})
	})
}

func (s *Service) find(id meta.ShardID, group string) *lane {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lanes[laneKey{id, group}]
}

func (s *Service) allLanes() []*lane {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.lanes))
}

// acquire returns the lane of a queue in a shard for the current term, or nil if the shard does not
// have the queue. The caller must leave the lane.
func (s *Service) acquire(ctx context.Context, q Ref, id meta.ShardID) (*lane, error) {
	const attempts = 3
	for range attempts {
		l := s.find(id, q.Group)
		if l == nil {
			var err error
			if l, err = s.open(ctx, q, id); l == nil {
				return nil, err
			}
		}
		if l.enter() {
			return l, nil
		}
		select {
		case <-l.ended:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return nil, replica.ErrQueueChanged
}

// open starts a lane, unless another caller has done so.
func (s *Service) open(ctx context.Context, q Ref, id meta.ShardID) (l *lane, err error) {
	shard, err := s.host.Lead(ctx, id)
	if err != nil {
		return nil, err
	}
	defer func() {
		if l == nil || l.shard != shard {
			shard.Close()
		}
	}()
	if err := shard.Confirm(ctx); err != nil { // A deposed leader might not know that the queue exists.
		return nil, err
	}
	feed, err := s.host.Feed(ctx, q)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := laneKey{id, q.Group}
	if l := s.lanes[key]; l != nil {
		return l, nil
	}
	// The state is read under s.mu, so it has everything that an earlier lane has acknowledged.
	st, _, err := shard.State(q.Group)
	if err != nil || st.Position.Queue == nil {
		return nil, err
	}
	l = &lane{
		service: s, queue: q, id: id, shard: shard, feed: feed, began: time.Now(), used: time.Now(), removed: st.Position.Queue.Removed,
		work: make(chan struct{}, 1), scans: make(chan struct{}, 1), ended: make(chan struct{}), turn: make(chan struct{}, 1),
		lockRequests: make(chan lockRequest, 64),
	}
	l.machine = newMachine(l.now(), st, rand.Uint64N(maxSalt), mutations{})
	l.machine.internal = id.Stream.Internal()
	s.lanes[key] = l
	s.host.Go("queue", l.run)
	return l, nil
}

// remove takes a lane that has stopped out of the service.
func (s *Service) remove(l *lane) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.lanes, laneKey{l.id, l.queue.Group})
	close(l.ended)
}

// enter counts a caller, unless the lane has stopped.
func (l *lane) enter() bool {
	l.mu.Lock()
	defer l.unlock()
	if _, _, err := l.refresh(); err != nil {
		return false
	}
	l.users++
	return true
}

func (l *lane) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users--
	l.used = time.Now()
}
