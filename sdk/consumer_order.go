package sdk

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// After a stream has gained shards, the server holds its newer records back until the group has finished the older
// ones. This file tells the group what a member has finished, so that the wait depends on no commit.

// reportInterval is how often a member reports while the server may hold records back.
const reportInterval = 50 * time.Millisecond

// finished returns the positions that the member has passed and not committed, and whether any shard is ordered.
func (m *member) finished() (list []*varvev1.FinishedOffset, ordered bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.shards {
		if s.state == givenUp || s.rewound.Load() {
			continue
		}
		ordered = ordered || s.ordered.Load()
		if offset := s.processed.Load(); offset > s.committed.Load() {
			grant := &varvev1.ShardGrant{Stream: s.stream, Shard: s.number, Generation: s.generation}
			list = append(list, &varvev1.FinishedOffset{Grant: grant, Offset: offset})
		}
	}
	return list, ordered
}

// noteOrdered takes that field of a page of the shard.
func (s *ownedShard) noteOrdered(ordered bool) {
	if was := s.ordered.Swap(ordered); was || !ordered {
		return
	}
	select {
	case s.member.ordered <- struct{}{}:
	default:
	}
}

// keepReporting sends further heartbeats while a shard is ordered, until the member ends.
func (m *member) keepReporting() {
	var reported []*varvev1.FinishedOffset
	isNew := func(f *varvev1.FinishedOffset) bool {
		return !slices.ContainsFunc(reported, func(old *varvev1.FinishedOffset) bool { return proto.Equal(f, old) })
	}
	for sleep(m.ctx, reportInterval) == nil {
		list, ordered := m.finished()
		if !ordered {
			select {
			case <-m.ordered:
			case <-m.ctx.Done():
			}
			continue
		}
		if slices.ContainsFunc(list, isNew) {
			ctx, cancel := context.WithTimeout(m.ctx, leaveTimeout)
			_, _, _ = m.heartbeat(ctx, &varvev1.HeartbeatRequest{}) // keepAlive repeats the report, and handles failures.
			cancel()
			reported = list
		}
	}
}
