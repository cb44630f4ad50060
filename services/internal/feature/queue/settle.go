package queue

import (
	"context"
	"errors"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// Settle applies an action to leases in any shards of a queue. It returns the outcome of each
// receipt: nil, [ErrStaleReceipt], or the error of its shard.
func (s *Service) Settle(ctx context.Context, q Ref, how Settlement) []error {
	outcomes := make([]error, len(how.Receipts))
	byShard := map[Receipt][]int{} // The key has only the fields that name a shard.
	for i, r := range how.Receipts {
		if r.Incarnation != q.Incarnation || !r.Redriven && r.Shard >= q.Shards {
			outcomes[i] = ErrStaleReceipt
			continue
		}
		key := Receipt{Shard: r.Shard, Redriven: r.Redriven}
		byShard[key] = append(byShard[key], i)
	}
	var calls sync.WaitGroup
	for key, indexes := range byShard {
		calls.Go(func() {
			part := how
			part.Receipts = make([]Receipt, len(indexes))
			for n, i := range indexes {
				part.Receipts[n] = how.Receipts[i]
			}
			stale, err := s.settleShard(ctx, q, key, part)
			for _, i := range indexes {
				outcomes[i] = err
			}
			for _, n := range stale {
				outcomes[indexes[n]] = ErrStaleReceipt
			}
		})
	}
	calls.Wait()
	return outcomes
}

// release gives back the leases of one shard that no worker has received. It outlasts a change of leader. After a
// failure the leases expire.
func (s *Service) release(ctx context.Context, q Ref, deliveries []Delivery) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shardTimeout/2)
	defer cancel()
	how := Settlement{Action: Release}
	for i := range deliveries {
		how.Receipts = append(how.Receipts, deliveries[i].Receipt)
	}
	for ; ctx.Err() == nil; job.Sleep(ctx, retryWatch/4) {
		if _, err := s.settleShard(ctx, q, how.Receipts[0], how); err == nil || isGone(err) || errors.Is(err, ErrStaleReceipt) {
			return
		}
	}
	s.metrics.failedStores.Inc()
}

func (s *Service) settleShard(ctx context.Context, q Ref, key Receipt, how Settlement) (stale []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, letterWait+shardTimeout)
	defer cancel()
	var reply Reply[SettleResult]
	id := q.shard(key.Shard)
	if key.Redriven {
		id, err = s.host.DeadLetters(ctx, q, false)
		id.Shard = redrivenShard
	}
	if err == nil {
		reply, err = Ask(ctx, s.host.Route, q, id, SettleRequest{Settlement: how, Streak: s.shareStreak(q, Streak{})})
		s.shareStreak(q, reply.Result.Streak)
	}
	switch {
	case reply.Missing:
		return nil, q.notFound()
	case key.Redriven && isGone(err):
		return nil, ErrStaleReceipt
	case err != nil && ctx.Err() != nil:
		return nil, meta.Errorf(meta.ErrUnknown, "%s: shard %s did not answer in time: %v", q, id, err)
	}
	return reply.Result.Stale, err
}

// letters returns the shard and the status of the dead letters of a queue that must exist, and its settings.
func (s *Service) letters(ctx context.Context, q Ref) (meta.ShardID, ShardStatus, Settings, error) {
	_, settings, err := s.existing(ctx, q)
	if err != nil {
		return meta.ShardID{}, ShardStatus{}, settings, err
	}
	id, status, err := s.internalStatus(ctx, q, 0)
	return id, status[lettersShard], settings, err
}

// Letters returns up to limit dead letters from an id on, oldest first. If more may follow, it
// also returns the id at which to continue.
func (s *Service) Letters(ctx context.Context, q Ref, from meta.Offset, limit int) (letters []Letter, next *meta.Offset, err error) {
	id, status, _, err := s.letters(ctx, q)
	if err != nil || status.Unfinished == 0 || from >= status.Tail {
		return nil, nil, err
	}
	reply, err := Ask(ctx, s.host.Route, q, id, ListLettersRequest{From: from, Until: status.Tail, Limit: limit})
	if err == nil && reply.Result.Next < status.Tail {
		next = &reply.Result.Next
	}
	return reply.Result.Letters, next, err
}

// Resolve redrives or discards dead letters. Without ids it takes the letters that exist when it
// begins. If an id does not exist, it changes nothing. It returns the number of letters.
func (s *Service) Resolve(ctx context.Context, q Ref, resolution Resolution, ids []meta.Offset) (count uint64, err error) {
	id, status, settings, err := s.letters(ctx, q)
	if err != nil {
		return 0, err
	}
	noLetter := func(id meta.Offset) error {
		return meta.Errorf(meta.ErrNotFound, "%s has no dead letter %d: it may have been redriven or discarded; list the dead letters to see their ids", q, id)
	}
	if status.Unfinished == 0 && len(ids) > 0 {
		return 0, noLetter(ids[0])
	}
	if resolution == Redrive && status.Unfinished > 0 {
		// Workers get a copy even if its upload fails. This keeps each retry from adding another.
		target := id
		target.Shard = redrivenShard
		if err := s.archiveLetters(ctx, q, target); isGone(err) {
			return 0, err
		} else if err != nil {
			return 0, meta.Errorf(meta.ErrUnavailable, "%s: nothing was redriven, because the queue cannot be archived: check the object store and try again: %v", q, err)
		}
		if settings.Ordered == On { // The jobs that are waiting must not overtake the redriven ones.
			defer s.renewLocks(ctx, q, 0)
		}
	}
	for from := status.Position; status.Unfinished > 0 && from < status.Tail; {
		request := ResolveRequest{Resolution: resolution, IDs: ids, From: from, Until: status.Tail}
		reply, err := Ask(ctx, s.host.Route, q, id, request)
		switch {
		case err != nil && count > 0:
			return count, meta.Errorf(meta.ErrUnknown, "%s: stopped after %d dead letters: %v", q, count, err)
		case err != nil:
			return 0, err
		case reply.Missing:
			return count, noLetter(reply.Result.Next)
		}
		if count += reply.Result.Count; len(ids) > 0 {
			break
		}
		from = max(reply.Result.Next, from+1)
	}
	return count, nil
}
