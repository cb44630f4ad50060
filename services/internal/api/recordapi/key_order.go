package recordapi

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
)

// This file keeps the records of a key in order for a consumer group, across an addition of shards.
//
// Each growth has a barrier, which is an append time. A member gets only the records before it, in every shard to
// which keys have moved. The barrier stands at the time of the growth until the group has finished all older records.
// It then stops at each record that a late producer has divided by the old number of shards, until that is finished too.
// It is removed when it has passed [catalog.LateProducers]. key_order_advance.go moves it.
//
// A record waits only for earlier ones, or for one of the same time in a lower shard, so the waits form no cycle.
// Barriers are not stored. Each broker keeps its own for each member, so none outlasts a reset of the group.
// That memory is the only proof that a growth was passed. A position is none, because a reset or a restore can place it.

const (
	// barrierPoll is the time between two attempts to move a barrier. It grows up to maxBarrierPoll while they fail.
	barrierPoll, maxBarrierPoll = 50 * time.Millisecond, time.Second
	// keepBarriers is for how long the barriers of a member that no longer reads are kept, and maxBarriers bounds them.
	keepBarriers, maxBarriers = 10 * time.Minute, 10_000

	noBarrier meta.Micros = math.MaxInt64
)

// GroupReader is the member of a consumer group for which a read is made. The zero value means none.
type GroupReader struct{ Group, Member string }

// UnfinishedFunc returns, by shard, the first offset of a stream that a group has not finished. A shard that
// does not answer is missing.
type UnfinishedFunc func(ctx context.Context, by api.Caller, group string, stream meta.StreamName) (map[uint32]meta.Offset, error)

type barrierKey struct {
	reader      GroupReader
	stream      meta.StreamName
	incarnation meta.Incarnation
	growth      catalog.Growth
}

// barrier is what one member may read after one growth.
type barrier struct {
	barrierKey

	// advancing is held during an attempt to move the barrier, and guards the fields up to mu.
	advancing sync.Mutex
	shards    []oldShard
	lateWaits int
	attempted time.Time
	pause     time.Duration

	mu sync.Mutex
	// at is 0 while older records are unfinished. Later, no unfinished late record was appended before it.
	at meta.Micros
}

// limit returns the append time from which the records of a shard have to wait.
func (b *barrier) limit(shard uint32) meta.Micros {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.at == noBarrier:
		return noBarrier
	case shard < b.growth.Shards && !b.growth.MovesKeysBetweenOldShards():
		return noBarrier
	case b.at == 0:
		return b.growth.Time
	case shard >= b.growth.Shards:
		return b.at
	}
	return b.at + 1 // The late record at which the barrier stands has to be read.
}

// raise moves the barrier forward, and reports whether it has moved.
func (b *barrier) raise(to meta.Micros) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	moved := to > b.at
	b.at = max(b.at, to)
	return moved
}

func (b *barrier) removed() bool { return b.limit(b.growth.Shards) == noBarrier }

// keyOrder is the part of a cursor that reads for a member.
type keyOrder struct {
	reader   GroupReader
	count    shardCount
	all      []*barrier  // One for each growth.
	kept     time.Time   // When their time in the broker's cache last began.
	barriers []*barrier  // Those that are not removed, oldest first.
	held     meta.Micros // The append time of the next record if that has to wait, or 0.
}

// orderFor makes a cursor read for a member.
func (c *cursor) orderFor(reader GroupReader) {
	if reader != (GroupReader{}) {
		c.order = keyOrder{reader: reader, count: shardCount{state: c.state, stream: &c.target.Stream}}
		c.findBarriers()
	}
}

func (c *cursor) findBarriers() {
	var all, standing []*barrier
	for _, growth := range c.order.count.stream.Growths() {
		key := barrierKey{c.order.reader, c.id.Stream, c.id.Incarnation, growth}
		b, ok := c.barriers.Keep(key)
		if !ok {
			b = &barrier{barrierKey: key}
			c.barriers.Put(key, b)
		}
		all = append(all, b)
		if !b.removed() {
			standing = append(standing, b)
		}
	}
	c.order.all = all
	c.order.kept = time.Now()
	c.order.barriers = standing
}

// rememberBarriers keeps the barriers of a long session for the member's next read, which then needs no old shard.
func (c *cursor) rememberBarriers() {
	if len(c.order.all) == 0 || time.Since(c.order.kept) < keepBarriers/10 {
		return
	}
	for _, b := range c.order.all {
		c.barriers.Put(b.barrierKey, b)
	}
	c.order.kept = time.Now()
}

// ordered reports whether records of the stream may have to wait for the cursor's group.
func (c *cursor) ordered() bool {
	return slices.ContainsFunc(c.order.barriers, func(b *barrier) bool { return !b.removed() })
}

// inKeyOrder returns the entries up to the first one that has to wait.
func (c *cursor) inKeyOrder(ctx context.Context, entries []entry.Entry) ([]entry.Entry, error) {
	c.order.held = 0
	c.rememberBarriers()
	if c.order.reader == (GroupReader{}) || len(entries) == 0 {
		return entries, nil
	}
	if c.order.count.outdated() { // This follows the read, so that it sees each growth that preceded one of the entries.
		c.order.count.refresh(ctx)
		c.findBarriers()
	}
	limit, err := c.limitFor(ctx, entries[len(entries)-1].Time)
	if err != nil {
		return nil, err
	}
	n := slices.IndexFunc(entries, func(e entry.Entry) bool { return e.Time >= limit })
	if n < 0 {
		return entries, nil
	}
	if n == 0 {
		c.order.held = entries[0].Time
	}
	return entries[:n], nil
}

// limitFor returns the append time from which the cursor's records have to wait. It first tries to move the barriers
// beyond the time of a record that the cursor has seen.
func (c *cursor) limitFor(ctx context.Context, seen meta.Micros) (meta.Micros, error) {
	limit := noBarrier
	for _, b := range c.order.barriers {
		if b.limit(c.id.Shard) <= min(seen, limit) {
			if err := c.advance(ctx, b, seen); err != nil {
				return 0, err
			}
		}
		limit = min(limit, b.limit(c.id.Shard))
	}
	return limit, nil
}

// awaitKeyOrder waits until the held record may be read, or ctx ends.
func (c *cursor) awaitKeyOrder(ctx context.Context, _ meta.Offset) error {
	for c.core.Pause(ctx, barrierPoll) == nil {
		// An attempt outlasts a short wait, or else none might ever finish.
		limit, err := c.limitFor(context.WithoutCancel(ctx), c.order.held)
		if err != nil {
			return err
		}
		if limit > c.order.held {
			return nil
		}
	}
	return nil
}
