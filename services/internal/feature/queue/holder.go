package queue

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// This file tells retention and expiry about the queues of a stream. Its calls take a [Ref] without a group.

// names returns the queues of the shards that answer, and the error of any other.
func (s *Service) names(ctx context.Context, stream Ref) (names []string, err error) {
	stream.Group = "any"
	for _, r := range callAll(ctx, s.host, stream, stream.sourceShards(), QueuesRequest{}) {
		if r.Missing {
			r.err = meta.Errorf(meta.ErrUnavailable, "a broker of an earlier release leads a shard of stream %s, and cannot list its queues", stream.Stream)
		}
		names = append(names, r.Result...)
		err = cmp.Or(err, r.err)
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// Adopt creates in a shard that this broker leads the queues that have one of the given internal streams.
func (s *Service) Adopt(ctx context.Context, stream Ref, id meta.ShardID, internal []meta.StreamName) error {
	names, unanswered := s.names(ctx, stream)
	adopted := 0
	for _, name := range names {
		if !slices.Contains(internal, meta.DeadLetterStream(id.Stream, id.Incarnation, name)) {
			continue
		}
		q := stream
		q.Group = name
		results := s.statuses(ctx, q, q.sourceShards()...)
		settings := firstSettings(results)
		if settings == (Settings{}) { // The queue was deleted, unless a shard has failed.
			unanswered = cmp.Or(unanswered, firstError(results))
			continue
		}
		if _, err := Ask(ctx, s.Serve, q, id, CreateRequest{Settings: settings, Push: newestPush(results)}); err != nil {
			return err
		}
		adopted++
	}
	if adopted == len(internal) {
		return nil
	}
	return unanswered
}

func firstSettings(results []result[StatusResult]) (settings Settings) {
	for i := range results {
		settings = cmp.Or(settings, results[i].Result.Settings)
	}
	return settings
}

// Holder returns a queue that keeps a stream from expiring, or "". It wakes no shard.
func (s *Service) Holder(ctx context.Context, stream Ref) (string, error) {
	names, unanswered := s.names(ctx, stream)
	for _, name := range names {
		q := stream
		q.Group = name
		holds, err := s.holdsStream(ctx, q)
		if holds {
			return name, nil
		}
		unanswered = cmp.Or(unanswered, err)
	}
	return "", unanswered
}

// holdsStream reports whether a queue has a push, an unfinished job or a dead letter. A shard that lacks the queue
// counts all of its records as unfinished.
func (s *Service) holdsStream(ctx context.Context, q Ref) (bool, error) {
	results := s.statuses(ctx, q, q.sourceShards()...)
	if settings := firstSettings(results); settings == (Settings{}) || settings.ExpireJobs == On {
		return false, firstError(results)
	}
	if newestPush(results).URL != "" {
		return true, nil
	}
	if slices.ContainsFunc(results, func(r result[StatusResult]) bool { return r.Result.Unfinished > 0 && !r.ConsumerGroup }) {
		return true, nil
	}
	if err := firstError(results); err != nil {
		return false, err
	}
	// The letters are read last, because a job is finished only after its letter is stored.
	dead, redriven, err := s.Internal(ctx, q)
	return dead+redriven > 0, err
}

// LetsJobsExpire reports whether the first shard of a queue is known to have [Settings.ExpireJobs].
func (s *Service) LetsJobsExpire(ctx context.Context, q Ref) bool {
	first := s.statuses(ctx, q, q.shard(0))[0]
	return first.Result.Settings.ExpireJobs == On
}

// KeepsJobs reports whether a stream has a queue for which retention and expiry wait. It wakes no shard.
func (s *Service) KeepsJobs(ctx context.Context, stream Ref) (bool, error) {
	names, unanswered := s.names(ctx, stream)
	for _, name := range names {
		q := stream
		q.Group = name
		results := s.statuses(ctx, q, q.sourceShards()...)
		settings := firstSettings(results)
		if settings == (Settings{}) { // The queue was deleted, unless a shard has failed.
			unanswered = cmp.Or(unanswered, firstError(results))
			continue
		}
		if settings.ExpireJobs != On {
			return true, nil
		}
	}
	return false, unanswered
}
