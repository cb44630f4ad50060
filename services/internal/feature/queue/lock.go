package queue

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file has the side of a source shard in the locking of keys for redriven records. See [locker].

// keyLocks is what a machine knows of the locks.
type keyLocks struct {
	entry.KeyLocks             // In the redriven shard, Keys are those that it has been granted.
	below          meta.Offset // In the redriven shard, the grant is for the records below this offset.
	stored         []uint64    // The keys as of the last flush.
	changed        bool
	withheld       []meta.Offset
}

// withholds reports whether the key of an available slot belongs to the other shard.
func (m *machine) withholds(s *slot) bool {
	_, locked := slices.BinarySearch(m.locks.Keys, s.key)
	if m.internal {
		return s.key != 0 && (!locked || s.offset >= m.locks.below)
	}
	return locked
}

// setLocks replaces the locks, and makes the records available whose keys are free now.
func (m *machine) setLocks(now meta.Micros, locks entry.KeyLocks) {
	m.locks.KeyLocks = locks
	m.locks.withheld = slices.DeleteFunc(m.locks.withheld, func(offset meta.Offset) bool {
		s := m.slots[offset]
		if s != nil && s.state == withheld && !m.withholds(s) {
			m.place(now, s)
		}
		return s == nil || s.state != withheld
	})
}

// lock replaces the locks of a source shard unless it has newer ones. It returns the locked keys that no worker
// holds, which the caller may use once all changes so far are committed.
func (m *machine) lock(now meta.Micros, locks entry.KeyLocks) (granted []uint64) {
	switch held := &m.locks; {
	case !m.ordered:
		return locks.Keys
	case locks.Origin == held.Origin && locks.Version < held.Version:
		return nil
	case locks.Origin != held.Origin || locks.Version != held.Version || !slices.Equal(locks.Keys, held.Keys):
		m.next.needed = true
		held.changed = true
		m.setLocks(now, locks)
	}
	if _, found := m.order.nextUnkeyed(m.slots, m.start); found {
		return nil
	}
	var busy []uint64
	for _, s := range m.slots {
		if s.state == leased {
			busy = append(busy, s.key)
		}
	}
	slices.Sort(busy)
	return replica.KeysWithout(locks.Keys, busy)
}

// flush adds what has changed to an entry. A crowded shard keeps its locks only in memory.
func (k *keyLocks) flush(c *entry.JobsChange, crowded bool) {
	c.Locks.Origin, c.Locks.Version = k.Origin, k.Version
	if !k.changed {
		return
	}
	keys := k.Keys
	if crowded {
		keys = nil
	}
	c.Locks.Keys, c.Unlocked = replica.KeysWithout(keys, k.stored), replica.KeysWithout(k.stored, keys)
	k.stored, k.changed = keys, crowded
}

// lock implements [LockRequest].
func (l *lane) lock(ctx context.Context, locks entry.KeyLocks) ([]uint64, error) {
	l.mu.Lock()
	granted := l.machine.lock(l.now(), locks)
	l.notify()
	return granted, l.unlockAndConfirm(ctx)
}

// checkLocks asks the redriven shard to repeat its locks while this shard has some, until the lane ends. After a
// change of its leader or a restore, it may not know of them.
func (l *lane) checkLocks(ctx context.Context) {
	check := func(ctx context.Context) error {
		l.mu.Lock()
		locked := len(l.machine.locks.Keys) > 0 && l.users > 0 // Only a worker's call can be waiting for them.
		l.mu.Unlock()
		if locked {
			l.service.renewLocks(ctx, l.queue, l.id.Shard)
		}
		return nil
	}
	_ = job.Periodic{Name: job.Queues, Pass: check, Every: time.Second}.Run(ctx) // No pass ends the job.
}

// renewLocks waits for a while until the redriven shard has sent its locks to the shards that need them, and to one
// other shard. After a failure, redriven records still wait for their locks.
func (s *Service) renewLocks(ctx context.Context, q Ref, shard uint32) {
	if id, err := s.host.DeadLetters(ctx, q, false); err == nil {
		id.Shard = redrivenShard
		_, _ = Ask(ctx, s.poll, q, id, RenewLocksRequest{Source: shard}) // It counts its failures.
	}
}
