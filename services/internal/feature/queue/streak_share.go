package queue

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file passes streaks between the shards of a queue.

// A broker exchanges a queue's streak at most once in exchangeEvery, with up to exchangeShards shards.
const exchangeEvery, exchangeTimeout, exchangeShards = 250 * time.Millisecond, 500 * time.Millisecond, 16

// streakKey is the same for all callers, whatever number of shards they know.
func streakKey(q Ref) Ref {
	q.Shards = 0
	return q
}

// shareStreak adds a shard's results to those that this broker has seen of a queue, and returns all.
func (s *Service) shareStreak(q Ref, news Streak) Streak {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, _ := s.streaks.Get(streakKey(q))
	all.merge(meta.MicrosOf(time.Now()), news)
	s.streaks.Put(streakKey(q), all)
	return all
}

// leads returns the error that sends a call on to the leader of its shard.
func (s *Service) leads(ctx context.Context, c *Call) error {
	_, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	return err
}

// ExchangeStreaks is for a push. Each leader settles the jobs of its own shards, so no settlement carries their
// results to the others. The next settlement uses what this call has learned.
func (s *Service) ExchangeStreaks(ctx context.Context, q Ref) {
	if _, recent := s.exchanged.Get(streakKey(q)); recent || q.Shards < 2 {
		return
	}
	s.exchanged.Put(streakKey(q), struct{}{})
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	var calls sync.WaitGroup
	first := rand.N(q.Shards)
	for i := range min(q.Shards, exchangeShards) {
		calls.Go(func() {
			id := q.shard((first + i) % q.Shards)
			request := ShareStreakRequest{Streak: s.shareStreak(q, Streak{})}
			if reply, err := Ask(ctx, s.host.Route, q, id, request); err == nil { // Otherwise the shards judge by what they know.
				s.shareStreak(q, reply.Result)
			}
		})
	}
	calls.Wait()
}
