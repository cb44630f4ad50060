package queue

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file has the operations that create, describe and delete a whole queue.

func (q Ref) sourceShards() []meta.ShardID {
	ids := make([]meta.ShardID, q.Shards)
	for i := range ids {
		ids[i] = q.shard(uint32(i))
	}
	return ids
}

// survey returns the status of every shard of the source, and the queue's settings. The settings
// are zero if the queue does not exist. If it exists, the errors of single shards are in the results.
// The shards read their backlogs for up to the given time.
func (s *Service) survey(ctx context.Context, q Ref, read time.Duration) ([]result[StatusResult], Settings, error) {
	results := callAll(ctx, s.host, q, q.sourceShards(), statusRequest(read))
	var settings Settings
	for i := range results {
		if r := &results[i]; r.ConsumerGroup {
			return nil, Settings{}, &replica.WrongMode{Group: q.Group}
		} else if isGone(r.err) {
			return nil, Settings{}, r.err
		} else {
			settings = cmp.Or(settings, r.Result.Settings)
		}
	}
	if settings == (Settings{}) {
		return results, settings, firstError(results)
	}
	return results, settings, nil
}

// statusRequest asks for a status that reads the backlog for up to the given time.
func statusRequest(read time.Duration) StatusRequest {
	return StatusRequest{Read: read, CountBlocked: read > 0}
}

// existing is survey for a queue that must exist.
func (s *Service) existing(ctx context.Context, q Ref) ([]result[StatusResult], Settings, error) {
	results, settings, err := s.survey(ctx, q, 0)
	if err == nil && settings == (Settings{}) {
		err = q.notFound()
	}
	return results, settings, err
}

// create creates the queue in the shards that lack it, and returns the shards that workers receive from.
func (s *Service) create(ctx context.Context, q Ref) ([]meta.ShardID, error) {
	return s.createUnless(ctx, q, false)
}

// createUnless is create. With mustExist, it fails if the queue has been deleted.
func (s *Service) createUnless(ctx context.Context, q Ref, mustExist bool) ([]meta.ShardID, error) {
	results, settings, err := s.survey(ctx, q, 0)
	if err != nil {
		return nil, err
	}
	if mustExist && results[0].Missing { // A delete begins with the first shard.
		return nil, meta.Errorf(meta.ErrNotFound, "%s was deleted: a new worker would create it again, and run all jobs of the stream", q)
	}
	redriven, _, err := s.createMissing(ctx, q, results, settings)
	if redriven == (meta.ShardID{}) || isGone(err) {
		return nil, err
	}
	return append(q.sourceShards(), redriven), nil // A shard that failed is created when it answers again.
}

// createMissing creates the queue in the shards of a survey that lack it, and in the redriven shard. It returns that
// shard if the queue can be used, even if single shards have failed. It also returns the settings that it has used,
// which are those of another caller if that has created the queue first.
func (s *Service) createMissing(ctx context.Context, q Ref, results []result[StatusResult], settings Settings) (meta.ShardID, Settings, error) {
	var missing, made []meta.ShardID
	for i := range results {
		if results[i].Missing {
			missing = append(missing, q.shard(uint32(i)))
		}
	}
	c := CreateRequest{Settings: settings, Push: newestPush(results)}
	isNew := len(missing) == len(results)
	if isNew {
		first, err := s.createFirst(ctx, q, c)
		if err != nil {
			return meta.ShardID{}, settings, err
		}
		c.Settings, c.Push = first.Settings, first.Push
		made, missing = append(made, missing[0]), missing[1:]
	}
	created := callAll(ctx, s.host, q, missing, c)
	undo := func(why error) (meta.ShardID, Settings, error) {
		for i, r := range created {
			if r.err == nil && !r.ConsumerGroup {
				made = append(made, missing[i])
			}
		}
		return meta.ShardID{}, settings, errors.Join(why, firstError(callAll(ctx, s.host, q, made, ForgetRequest{})))
	}
	if slices.ContainsFunc(created, func(r result[NoResult]) bool { return r.ConsumerGroup }) {
		// A consumer group has members but no position yet, which a survey does not show.
		return undo(&replica.WrongMode{Group: q.Group})
	}
	redriven, err := s.host.DeadLetters(ctx, q, true)
	if notAdmitted(err) && isNew {
		return undo(err)
	} else if err != nil {
		return meta.ShardID{}, settings, err
	}
	redriven.Shard = redrivenShard
	if err = callAll(ctx, s.host, q, []meta.ShardID{redriven}, c)[0].err; isGone(err) {
		return meta.ShardID{}, settings, errReopen
	}
	return redriven, c.Settings, cmp.Or(firstError(created), err)
}

// createFirst creates a new queue in its first shard, which decides between concurrent creations. It returns the
// queue's status there.
func (s *Service) createFirst(ctx context.Context, q Ref, create CreateRequest) (ShardStatus, error) {
	first := []meta.ShardID{q.shard(0)}
	created := callAll(ctx, s.host, q, first, create)[0]
	if created.err != nil {
		return ShardStatus{}, created.err
	}
	if created.ConsumerGroup {
		return ShardStatus{}, &replica.WrongMode{Group: q.Group}
	}
	held := s.statuses(ctx, q, first...)[0]
	if held.Missing {
		return ShardStatus{}, errReopen
	}
	return held.Result.ShardStatus, held.err
}

// notAdmitted reports whether a limit has refused a creation, or has throttled it until the namespace is counted.
func notAdmitted(err error) bool {
	_, throttled := errors.AsType[*meta.Throttled](err)
	return throttled || errors.Is(err, meta.ErrExhausted)
}

// Extend creates a queue in a shard that this broker can lead, if the stream's first shard has it.
func (s *Service) Extend(ctx context.Context, id meta.ShardID, group string) error {
	q := Ref{Stream: id.Stream, Incarnation: id.Incarnation, Shards: id.Shard + 1, Group: group}
	// Only a queue has this stream, so a consumer group does not depend on the first shard.
	if _, err := s.host.DeadLetters(ctx, q, false); isGone(err) {
		return nil
	} else if err != nil {
		return err
	}
	first := s.statuses(ctx, q, q.shard(0))[0]
	if first.err != nil || first.Missing {
		return first.err
	}
	return s.host.Create(ctx, id, group, withPush(first.Result.Settings.stored(), first.Result.Push))
}

// Configure creates a queue, or changes the settings that are not zero. It returns all settings before and after
// the change, also if that may have reached only some shards.
func (s *Service) Configure(ctx context.Context, q Ref, change Settings) (before, after Settings, _ error) {
	change.PausedByUndelete = false
	results, current, err := s.survey(ctx, q, 0)
	if err = cmp.Or(err, firstError(results)); err != nil {
		return before, after, err
	}
	settings := settingsOf(change.over(current).stored())
	if err := settings.Validate(); err != nil {
		return before, after, err
	}
	redriven, created, err := s.createMissing(ctx, q, results, settings)
	if err != nil {
		return before, after, err
	}
	settings = settingsOf(change.over(created).stored()) // Another caller may have created the queue first.
	shards := append(q.sourceShards(), redriven)
	var differing []meta.ShardID
	for i, r := range s.statuses(ctx, q, shards...) {
		// A shard that has what was asked for stays as it is, or a starting worker could undo a concurrent pause.
		if held := r.Result.Settings; held != settingsOf(change.over(held).stored()) {
			differing = append(differing, shards[i])
		}
	}
	if err := firstError(callAll(ctx, s.host, q, differing, ConfigureRequest{Settings: settings})); err != nil {
		return current, settings, meta.Errorf(meta.ErrUnknown, "%s: some shards may still have the old settings; try again: %v", q, err)
	}
	return current, settings, nil
}

// Description is the state of a queue.
type Description struct {
	Incarnation meta.Incarnation
	Settings    Settings
	Shards      []ShardStatus
	Redriven    ShardStatus // The records that were redriven and are not finished yet.
	DeadLetters uint64
	OutageGrace time.Duration // The one that is in effect. The caller of [Service.Inspect] sets it.
}

// readBacklogFor is how long a description reads the backlog of a shard.
const readBacklogFor = 2 * time.Second

// Inspect describes a queue without waking its shards. It fails if any shard cannot be read.
func (s *Service) Inspect(ctx context.Context, q Ref) (Description, error) {
	results, settings, err := s.survey(ctx, q, readBacklogFor)
	if err = cmp.Or(err, firstError(results)); err != nil {
		return Description{}, err
	} else if settings == (Settings{}) {
		return Description{}, q.notFound()
	}
	d := Description{Incarnation: q.Incarnation, Settings: settings}
	for i := range results {
		d.Shards = append(d.Shards, results[i].Result.ShardStatus)
		if results[i].Result.PausedByRestore {
			d.Settings.Paused = On
		}
	}
	_, internal, err := s.internalStatus(ctx, q, readBacklogFor)
	d.DeadLetters, d.Redriven = internal[lettersShard].Unfinished, internal[redrivenShard]
	return d, err
}

// Ends returns the first and the next offset of a shard as its leader knows them. It wakes no shard, and needs no queue.
func (s *Service) Ends(ctx context.Context, id meta.ShardID) (start, tail meta.Offset, _ error) {
	q := Ref{Stream: id.Stream, Incarnation: id.Incarnation, Group: "any"}
	reply, err := Ask(ctx, s.host.Route, q, id, StatusRequest{})
	return reply.Result.Start, reply.Result.Tail, err
}

// Internal returns the number of a queue's dead letters, and of its unfinished redriven records.
func (s *Service) Internal(ctx context.Context, q Ref) (dead, redriven uint64, err error) {
	_, status, err := s.internalStatus(ctx, q, 0)
	return status[lettersShard].Unfinished, status[redrivenShard].Unfinished, err
}

// internalStatus returns the letters' shard and the status of both internal shards. They are zero
// if the queue has no internal stream.
func (s *Service) internalStatus(ctx context.Context, q Ref, read time.Duration) (letters meta.ShardID, status [InternalShards]ShardStatus, err error) {
	for range 2 { // The first attempt may use a cached stream that has been deleted.
		if letters, err = s.host.DeadLetters(ctx, q, false); err != nil {
			break
		}
		redriven := letters
		redriven.Shard = redrivenShard
		results := callAll(ctx, s.host, q, []meta.ShardID{letters, redriven}, statusRequest(read))
		if err = firstError(results); !isGone(err) {
			return letters, [...]ShardStatus{results[0].Result.ShardStatus, results[1].Result.ShardStatus}, err
		}
	}
	if isGone(err) {
		err = nil
	}
	return meta.ShardID{}, status, err
}

// Delete deletes a queue and its dead letters.
func (s *Service) Delete(ctx context.Context, q Ref) error {
	results, _, err := s.existing(ctx, q)
	if err = cmp.Or(err, firstError(results)); err != nil {
		return err
	}
	s.pollers.Delete(q)
	s.streaks.Delete(streakKey(q))
	// The letters go first: after a failure the queue must still exist, so that it can be deleted again.
	if err := s.host.DeleteDeadLetters(ctx, q); err != nil {
		return err
	}
	// A running worker stops when the first shard lacks the queue. Until then it creates what is missing.
	shards := q.sourceShards()
	for _, part := range [...][]meta.ShardID{shards[:1], shards[1:]} {
		if err := firstError(callAll(ctx, s.host, q, part, ForgetRequest{})); err != nil {
			return meta.Errorf(meta.ErrUnknown, "%s is partly deleted; try again: %v", q, err)
		}
	}
	_ = s.host.DeleteDeadLetters(ctx, q) // What such a worker has created is empty, and ends with the stream.
	return nil
}

// RequireArchived is [Service.Archive] that fails unless all of the shards are archived.
func (s *Service) RequireArchived(ctx context.Context, q Ref, shards ...meta.ShardID) error {
	return firstError(callAll(ctx, s.host, q, shards, ArchiveRequest{}))
}

// Archive waits until shards of a queue's stream, or of its internal stream, are archived. It ignores failures.
func (s *Service) Archive(ctx context.Context, q Ref, shards ...meta.ShardID) {
	callAll(ctx, s.host, q, shards, ArchiveRequest{})
}
