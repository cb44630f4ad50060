package broker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file keeps a shard led, awake and pushing for as long as one of its pushes has unfinished jobs.

// Pusher sends the jobs of queues to their URLs.
type Pusher interface {
	// Push is the worker of a queue in a shard. It returns when needed reports false, or the broker stops.
	Push(ctx context.Context, q queue.Ref, id meta.ShardID, needed func() bool)
	// Enabled reports whether this broker may call any URL.
	Enabled() bool
	// Inherit gives a shard the pushes of its stream's first shard, apart from those of the groups that it has.
	Inherit(ctx context.Context, id meta.ShardID, has []replica.Position) error
}

// pushWatch is the broker's state for pushes. The entries of a shard change under its lock.
type pushWatch struct {
	pusher  atomic.Pointer[Pusher]
	shards  sync.Map // The keys are the shards that may have jobs to push, also as followers.
	running sync.Map // The keys are of type runningPush.
}

type runningPush struct {
	shard *shard
	group string
}

// StartPushes sets the pusher. It is called once, before [Broker.Observe].
func (b *Broker) StartPushes(p Pusher) {
	b.pushes.pusher.Store(&p)
	elections := job.Periodic{Name: job.Pushes, Delay: time.Second, Every: time.Second, Pass: func(context.Context) error {
		for s := range b.pushes.shards.Range {
			s.(*shard).electForPushes()
		}
		return nil
	}}
	b.opts.Group.Go("push elections", func(ctx context.Context) error {
		for _, s := range b.shards.unsorted() {
			s.electForPushes()
		}
		return elections.Run(ctx)
	})
}

// mustPush reports whether a queue with a push is active and has unfinished jobs. s.mu is held.
func (s *shard) mustPush(p replica.Position) bool {
	o := &p.Queue.Settings.Options
	return !o.Paused && p.Unfinished(s.seen.Start, s.durable.View().Next) > 0 && !queue.PausedByRestore(o.Push, s.b.Branch(), s.id, p.Group)
}

// hasPushJobs also counts the entries of which a restarted replica cannot know that they are committed. s.mu is held.
func (s *shard) hasPushJobs() bool {
	return s.gone == nil && slices.ContainsFunc(append(s.durable.Pushes(), s.durable.PendingPushes()...), s.mustPush)
}

// electForPushes begins an election if the shard has jobs to push and may have no leader.
func (s *shard) electForPushes() {
	brokers := s.b.registry
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.hasPushJobs() {
		s.b.pushes.shards.Delete(s)
		return
	}
	s.b.pushes.shards.Store(s, nil)
	led := s.serving.Load()
	if (archiveShard{s}).following() {
		_, led = brokers.Find(s.awake.Status().Leader.Broker)
	}
	if !led && !s.b.closing.Load() && !brokers.CutOff() {
		s.aspire()
	}
}

// watchPushes starts the workers that a commit or an election has made necessary. s.mu is held.
func (s *shard) watchPushes() {
	w := &s.b.pushes
	for _, p := range s.durable.Pushes() {
		key, pusher := runningPush{s, p.Group}, w.pusher.Load()
		w.shards.LoadOrStore(s, nil)
		if _, running := w.running.Load(key); running || pusher == nil || !s.serving.Load() || !s.mustPush(p) {
			continue
		}
		w.running.Store(key, nil)
		s.readers++
		push := &p.Queue.Settings.Options.Push
		q := queue.Ref{Stream: push.Stream, Incarnation: push.Incarnation, Group: p.Group}
		needed := func() bool { return s.needsPush(key) }
		s.b.GoQueue("push", func(ctx context.Context) { (*pusher).Push(ctx, q, s.id, needed) })
	}
}

// needsPush reports whether a worker must go on. If not, the next commit may start another.
func (s *shard) needsPush(r runningPush) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving.Load() && slices.ContainsFunc(s.durable.Pushes(), func(p replica.Position) bool { return p.Group == r.group && s.mustPush(p) }) {
		return true
	}
	s.b.pushes.running.Delete(r)
	s.readers--
	return false
}

// announcePushes follows an election. Any shard but the first may have been added after a push was set. s.mu is held.
func (s *shard) announcePushes() {
	s.watchPushes()
	pusher := s.b.pushes.pusher.Load()
	if pusher == nil || !(*pusher).Enabled() || s.id.Shard == 0 || s.id.Stream.Internal() {
		return
	}
	t, err := s.termLocked()
	if err != nil {
		return
	}
	has := s.durable.Positions("")
	s.readers++
	t.Go(func() {
		defer s.forReader().AddReaders(-1)
		_ = job.Periodic{Name: job.Pushes, Retry: job.Constant(time.Second), Pass: func(ctx context.Context) error {
			if err := (*pusher).Inherit(ctx, s.id, has); err != nil {
				return fmt.Errorf("giving shard %s the pushes of its stream: %w", s.id, err)
			}
			return job.End(nil)
		}}.Run(t.Context())
	})
}
