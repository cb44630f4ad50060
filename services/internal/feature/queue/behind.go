package queue

import (
	"cmp"
	"context"

	"github.com/varve-io/varve/meta"
)

// QueueBehind returns a queue that has an unfinished job below the given offset of some shard, or "". It ignores the
// queues that let their jobs expire, and wakes no shard.
func (s *Service) QueueBehind(ctx context.Context, stream Ref, ends []meta.Offset) (string, error) {
	names, unanswered := s.names(ctx, stream)
	for _, name := range names {
		q := stream
		q.Group = name
		results := s.statuses(ctx, q, q.sourceShards()...)
		unanswered = cmp.Or(unanswered, firstError(results))
		settings := firstSettings(results)
		if settings == (Settings{}) || settings.ExpireJobs == On {
			continue
		}
		for shard := range results {
			status := &results[shard].Result
			if status.Unfinished > 0 && max(status.Position, status.Start) < ends[shard] {
				return name, nil
			}
		}
	}
	return "", unanswered
}
