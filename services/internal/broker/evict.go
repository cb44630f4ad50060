package broker

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// maxEvicting bounds the shards that are selected in one second. Twice as many may be under way.
	maxEvicting = 1024
	// evictingSteadily is how many shards it takes to select that many in every second, since active ones stay.
	evictingSteadily = 16 * maxEvicting
	// maxAdmitWait is how long the creation of a stream waits for others to hibernate.
	maxAdmitWait = 2 * time.Second
	// evictPatience is how long a selected shard may take before another is selected in its place.
	evictPatience = 30 * time.Second
)

// evictor hibernates the least recently used shards while the broker holds more than
// [Options.OpenShards], or fewer if memory is short. Only a leader can do that, so each broker evicts the same
// fraction of those that it leads. An active shard stays, and no request is refused.
type evictor struct {
	b        *Broker
	behind   atomic.Bool           // Shards are opened faster than they hibernate.
	pending  map[*shard]time.Time  // Those that were selected, and when. Only pass uses this and the rest.
	tried    map[meta.ShardID]bool // Those of the last minute, so that some that cannot hibernate do not block the others.
	passes   int
	advanced time.Time // When one was last seen to have hibernated.
}

func (e *evictor) start(assigned []catalog.ShardRow) {
	b := e.b
	if b.opts.OpenShards == nil || b.opts.Hibernate == 0 {
		return
	}
	for _, row := range assigned {
		if s := b.shards.find(row.ID); s != nil {
			s.ledBefore.Store(row.Leader == b.self)
		}
	}
	e.pending = map[*shard]time.Time{}
	b.opts.Group.Go("eviction", job.Periodic{Name: job.Eviction, Pass: e.pass, Delay: time.Second, Every: time.Second}.Run)
}

func (e *evictor) pass(context.Context) error {
	if e.passes%60 == 0 {
		e.tried = map[meta.ShardID]bool{}
	}
	e.passes++
	held, limit := e.b.shards.len(), int(float64(e.b.opts.OpenShards())*(1-e.b.memory.shortage()))
	maps.DeleteFunc(e.pending, func(s *shard, since time.Time) bool {
		if e.b.shards.find(s.id) != s {
			e.advanced = time.Now()
		}
		if time.Since(since) > evictPatience {
			s.archive.CancelRetire()
			s.ledBefore.Store(true) // It can be selected again even if it has no leader.
		}
		return !s.retiring()
	})
	evicting := held > limit && e.evict(held-limit+limit/20, held) > 0
	// Waiting would not help while nothing hibernates, as in an outage of the bucket.
	e.behind.Store(evicting && held > max(limit+limit/10, min(2*limit, evictingSteadily)) && time.Since(e.advanced) < evictPatience)
	return nil
}

// evict does this broker's part of hibernating excess shards, and returns how many are about to.
func (e *evictor) evict(excess, held int) int {
	led := e.b.byUse((*shard).evictable)
	want := min((len(led)*excess+held-1)/held, len(e.pending)+maxEvicting, 2*maxEvicting)
	for i := len(led) - 1; i >= 0 && len(e.pending) < want && led[i].idle > activeFor; i-- {
		if s := led[i].shard; !e.tried[s.id] && s.retire() {
			e.pending[s], e.tried[s.id] = time.Now(), true
			e.b.events.evictions.Inc()
		}
	}
	e.b.archiver.Wake()
	return len(e.pending)
}

// evictable reports whether this broker leads the shard, or did before it restarted.
func (s *shard) evictable() bool { return s.serving.Load() || s.ledBefore.Load() }

// retire makes the shard due for hibernation, unless it is already or has to wait.
func (s *shard) retire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ledBefore.Store(false)
	if (archiveShard{s}).following() || !s.archive.Retire() {
		return false
	}
	s.evicted = true
	return true
}

// retiring reports whether a selected shard is still about to hibernate.
func (s *shard) retiring() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if (archiveShard{s}).following() {
		s.archive.CancelRetire()
	}
	f := s.feedsOf()
	s.evicted = s.archive.Retiring() || f != nil && f.Delays(s.id)
	return s.evicted
}

// admit slows down the creation of written streams while the hibernation of others is behind.
func (e *evictor) admit(ctx context.Context) {
	for began := time.Now(); e.behind.Load() && time.Since(began) < maxAdmitWait && job.Sleep(ctx, shortGap); {
		continue
	}
}
