package queue

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file stores a queue's push in its shards. It is no part of [Settings], so a change of those can neither
// undo a change of the push nor reveal its secrets.

// Push says where a queue sends its jobs. The queue has none if the URL is empty.
type Push = entry.QueuePush

// errPushed refuses a receive.
var errPushed = meta.Invalidf("the queue pushes its jobs to a URL, so workers cannot receive them: use another group, or run `varve queue push --remove`")

// PausedByRestore reports whether the push in a shard was set for another cluster or stream.
func PausedByRestore(p Push, cluster meta.Lineage, id meta.ShardID, group string) bool {
	own := id.Stream == p.Stream && id.Incarnation == p.Incarnation
	if id.Stream.Internal() {
		own = id.Stream == meta.DeadLetterStream(p.Stream, p.Incarnation, group)
	}
	return p.URL != "" && (!own || p.Cluster != cluster)
}

func withPush(s entry.QueueSettings, p Push) entry.QueueSettings {
	s.Options.Push = p
	return s
}

func newestPush(results []result[StatusResult]) (p Push) {
	for i := range results {
		if held := results[i].Result.Push; held.Version > p.Version {
			p = held
		}
	}
	return p
}

// Push returns the push of a queue that must exist, and whether a restore has paused it in any shard.
func (s *Service) Push(ctx context.Context, q Ref) (_ Push, pausedByRestore bool, _ error) {
	results, _, err := s.existing(ctx, q)
	for i := range results {
		pausedByRestore = pausedByRestore || results[i].Result.PausedByRestore
	}
	return newestPush(results), pausedByRestore, err
}

// AnyShard reports whether the status of a group matches in any shard of its stream. The group need not be a queue.
func (s *Service) AnyShard(ctx context.Context, q Ref, matches func(ShardStatus) bool) (bool, error) {
	results := s.statuses(ctx, q, q.sourceShards()...)
	return slices.ContainsFunc(results, func(r result[StatusResult]) bool { return matches(r.Result.ShardStatus) }), firstError(results)
}

// ChangePush edits the push of a queue that must exist, and brings all shards to the result, even if the edit changes
// nothing. The first shard decides between concurrent changes, so edit may be called again.
func (s *Service) ChangePush(ctx context.Context, q Ref, edit func(*Push) error) (Push, error) {
	const attempts = 10
	for range attempts {
		results, settings, err := s.existing(ctx, q)
		if err = cmp.Or(err, firstError(results)); err != nil {
			return Push{}, err
		}
		redriven, _, err := s.createMissing(ctx, q, results, settings)
		if err != nil {
			return Push{}, err
		}
		shards := append(q.sourceShards(), redriven)
		results = s.statuses(ctx, q, shards...)
		before := newestPush(results)
		c := SetPushRequest{Push: before}
		if err := cmp.Or(firstError(results), edit(&c.Push)); err != nil {
			return Push{}, err
		}
		if c.Push != before {
			c.Push.Version++
		}
		first := callAll(ctx, s.host, q, shards[:1], c)[0]
		if err = first.err; err == nil && first.Result != c.Push {
			continue
		} else if err == nil {
			err = firstError(callAll(ctx, s.host, q, shards[1:], c))
		}
		if err != nil {
			err = meta.Errorf(meta.ErrUnknown, "%s: some shards may still have the old push; try again: %v", q, err)
		}
		return c.Push, err
	}
	return Push{}, meta.Errorf(meta.ErrUnavailable, "%s: other requests are changing its push: try again", q)
}

// InheritPush creates a queue in a shard that this broker leads, if that queue has a push in the first shard.
func (s *Service) InheritPush(ctx context.Context, id meta.ShardID, group string) error {
	q := Ref{Stream: id.Stream, Incarnation: id.Incarnation, Group: group}
	first := s.statuses(ctx, q, q.shard(0))[0]
	if first.err != nil || first.Result.Push.URL == "" {
		return first.err
	}
	_, err := Ask(ctx, s.Serve, q, id, CreateRequest{Settings: first.Result.Settings, Push: first.Result.Push})
	return err
}

// setPush implements [SetPushRequest].
func (l *lane) setPush(ctx context.Context, p Push) (Push, error) {
	l.mu.Lock()
	if held := l.machine.newestSettings(); p.Version > held.Options.Push.Version {
		l.machine.configure(withPush(held, p))
	} else {
		p = held.Options.Push
	}
	return p, l.unlockAndConfirm(ctx)
}

// newestSettings includes the changes that are not committed yet.
func (m *machine) newestSettings() entry.QueueSettings {
	return cmp.Or(m.next.settings, m.writing.settings, m.settings)
}

func (m *machine) pushes() bool { return m.settings.Options.Push.URL != "" }

func (l *lane) pushes() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.pushes()
}

// ActivePush returns the push of a queue if its lane runs here and it is not paused.
func (s *Service) ActivePush(id meta.ShardID, group string) (Push, bool) {
	l := s.find(id, group)
	if l == nil {
		return Push{}, false
	}
	cluster := s.host.Cluster()
	l.mu.Lock()
	defer l.mu.Unlock()
	o := &l.machine.settings.Options
	return o.Push, l.err == nil && l.machine.pushes() && !o.Paused && !PausedByRestore(o.Push, cluster, id, group)
}
