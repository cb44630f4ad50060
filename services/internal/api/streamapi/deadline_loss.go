package streamapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// Compaction waits for queues and feeds, but not beyond the maximum compaction lag, which every table has.

// holdLimit returns the age up to which compaction waits for queues and feeds under effective settings, or 0 for no limit.
func holdLimit(c api.StreamConfig) time.Duration {
	if c.MaxCompactionLag() == 0 {
		return 0
	}
	return c.CompactionLag + c.CompactionWindow()/2
}

// refuseLossyDeadline returns [meta.ErrUnconfirmed] if new settings let compaction remove records now that a queue or a feed needs.
func (s *state) refuseLossyDeadline(ctx context.Context, change *tightening) error {
	limit := holdLimit(change.next)
	if !api.Tighter(limit, holdLimit(change.stream.Effective)) {
		return nil
	}
	work, err := s.workOlderThan(ctx, change.stream, limit)
	if err != nil {
		return meta.Errorf(meta.ErrUnconfirmed,
			"the new maximum compaction lag may remove unfinished jobs of stream %s now, which cannot be counted (%v)", change.stream.Name, err)
	}
	if work == "" {
		return nil
	}
	return meta.Errorf(meta.ErrUnconfirmed, "the new maximum compaction lag of stream %s lets compaction remove %s now", change.stream.Name, work)
}

// workOlderThan describes the records beyond an age that a queue or a feed needs, or returns "".
func (s *state) workOlderThan(ctx context.Context, stream api.Stream, age time.Duration) (string, error) {
	figures, err := s.figures(ctx, []api.Stream{stream})
	if err != nil {
		return "", err
	}
	now := s.broker.Clock().LikelyTime().Time()
	shards := figures[0]
	ends, err := api.InParallel(len(shards), func(i int) (meta.Offset, error) {
		shard := measuredShard{ShardStats: shards[i], id: stream.Shard(uint32(i)), records: s.records, now: now}
		if !shard.HasOffsets {
			return 0, errors.New(shard.Unknown)
		}
		if shard.First == shard.Next {
			return shard.Next, nil
		}
		return shard.firstYoungerThan(ctx, age)
	})
	if err != nil {
		return "", err
	}
	hasOld := false
	young := make([]uint64, len(shards))
	for i, end := range ends {
		hasOld = hasOld || end > shards[i].First
		young[i] = uint64(shards[i].Next - end)
	}
	if !hasOld {
		return "", nil
	}
	queue, err := s.queues.QueueBehind(ctx, &stream.StreamRow, ends)
	if err != nil {
		return "", err
	}
	if queue != "" {
		return "unfinished jobs of queue " + queue, nil
	}
	feed, err := s.feeds.FeedBehind(ctx, &stream.StreamRow, young)
	if feed != "" {
		return "records that feed " + feed + " has not copied", nil
	}
	return "", err
}
