package queue

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// lockWindow is the number of unfinished redriven records whose keys are locked. Later ones wait.
	lockWindow = 10_000
	// lockSpacing is the least time between two rounds of a locker, and lockRetry the most while it lacks a grant.
	lockSpacing, lockRetry = 10 * time.Millisecond, 100 * time.Millisecond
)

// locker runs in the redriven shard of an ordered queue. It locks the keys of the unfinished records in their
// source shards, which then start no job with such a key. A redriven record is delivered once its source shard
// has stored the lock and has no running job of that key.
//
// Each request lists all keys of its shard, so the next one repairs whatever a fault has left.
type locker struct {
	*lane
	next    meta.Offset // The records below it have been read.
	records []lockedRecord
	shards  map[uint32]*shardLocks
}

type lockedRecord struct {
	id    meta.Offset
	shard uint32
	key   uint64
}

type shardLocks struct {
	granted []uint64
	known   bool // The shard has exactly the granted locks.
}

// lockRequest asks the locker for a round that includes a shard.
type lockRequest struct {
	shard uint32
	done  chan struct{}
}

// renewLocks implements [RenewLocksRequest].
func (l *lane) renewLocks(ctx context.Context, shard uint32) error {
	if !l.machine.ordered || l.id.Shard != redrivenShard {
		return nil
	}
	r := lockRequest{shard, make(chan struct{})}
	for requests := l.lockRequests; ; requests = nil {
		select {
		case requests <- r:
		case <-r.done:
			return nil
		case <-l.ended:
			return replica.ErrQueueChanged
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// run keeps the locks up to date until the lane ends.
func (k *locker) run(ctx context.Context) {
	var asked []lockRequest
	for ; ctx.Err() == nil; job.Sleep(ctx, lockSpacing) {
		for len(k.lockRequests) > 0 {
			asked = append(asked, <-k.lockRequests)
		}
		k.mu.Lock()
		st, committed, err := k.refresh()
		k.unlock()
		if err != nil {
			return
		}
		for _, r := range asked {
			k.locksOf(r.shard).known = false
		}
		pause := checkEvery
		if !k.round(ctx, &st) {
			pause = lockRetry
		}
		for _, r := range asked {
			close(r.done)
		}
		asked = nil
		select {
		case r := <-k.lockRequests:
			asked = append(asked, r)
		case <-committed:
		case <-time.After(pause):
			for _, s := range k.shards { // A source shard loses its locks in a repair, or in an election while it is crowded.
				s.known = s.known && pause == lockRetry
			}
		case <-ctx.Done():
		}
	}
}

func (k *locker) locksOf(shard uint32) *shardLocks {
	if k.shards[shard] == nil {
		k.shards[shard] = new(shardLocks)
	}
	return k.shards[shard]
}

// round sends the locks that have changed, and reports whether all are granted.
func (k *locker) round(ctx context.Context, st *State) bool {
	if err := k.read(ctx, st); err != nil {
		k.service.metrics.failures.WithLabelValues("scan").Inc()
		return false
	}
	wanted := map[uint32][]uint64{}
	for _, r := range k.records {
		if r.key != 0 {
			k.locksOf(r.shard)
			wanted[r.shard] = append(wanted[r.shard], r.key)
		}
	}
	// The version counts the records that were read and those that were finished, so it also grows across leaders.
	locks := entry.KeyLocks{Origin: uint64(k.id.Incarnation) ^ uint64(st.Lineage), Version: 1 + 2*uint64(k.next) - uint64(len(k.records))}
	var calls sync.WaitGroup
	for shard, s := range k.shards {
		slices.Sort(wanted[shard])
		locks.Keys = slices.Compact(wanted[shard])
		request := LockRequest{Locks: locks}
		if !s.known || !slices.Equal(s.granted, locks.Keys) {
			calls.Go(func() {
				reply, err := Ask(ctx, k.service.poll, k.queue, k.queue.shard(shard), request)
				s.granted, s.known = reply.Result, err == nil && len(reply.Result) == len(request.Locks.Keys)
			})
		}
	}
	calls.Wait()
	var granted []uint64
	complete := true
	for shard, s := range k.shards {
		granted, complete = append(granted, s.granted...), complete && s.known
		if s.known && len(s.granted) == 0 {
			delete(k.shards, shard)
		}
	}
	slices.Sort(granted)
	k.mu.Lock()
	defer k.unlock()
	k.machine.locks.below = k.next
	k.machine.setLocks(k.now(), entry.KeyLocks{Keys: granted})
	k.notify()
	return complete
}

// read drops the finished records from the window, and fills it.
func (k *locker) read(ctx context.Context, st *State) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	k.records = slices.DeleteFunc(k.records, func(r lockedRecord) bool { return st.nextUnfinished(r.id) != r.id })
	for k.next = st.nextUnfinished(k.next); k.next < st.Tail && len(k.records) < lockWindow; {
		letters, next, err := k.list(ctx, st, k.next, st.Tail, lockWindow-len(k.records))
		if err != nil {
			return err
		}
		for i := range letters {
			k.records = append(k.records, lockedRecord{letters[i].ID, letters[i].Shard, letters[i].keyHash()})
		}
		k.next = next
	}
	return nil
}
