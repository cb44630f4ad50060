package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

// This file finds the queues and feeds for which retention, compaction and expiry wait. A delete, a purge and a trim
// do not ask it.

const (
	// appendsInFlight is how long an append that was admitted just before a stream's time of expiry may take to reach its
	// shard. A TTL needs no such wait, because the append has renewed it.
	appendsInFlight = 250 * time.Millisecond
	// describeHoldsTimeout bounds the read of a stream's holds, for which a client waits.
	describeHoldsTimeout = 2 * time.Second
)

var errStarting = meta.Errorf(meta.ErrUnavailable, "the broker is still starting")

// Holders asks the queues and feeds of a stream, on any broker. No method uses the stream or examines its expiry.
type Holders interface {
	// AdoptQueues creates in a shard the queues of its stream that have one of the given internal streams.
	AdoptQueues(ctx context.Context, stream queue.Ref, id meta.ShardID, internal []meta.StreamName) error
	// HoldingQueue returns a queue that keeps a stream from expiring, or "".
	HoldingQueue(ctx context.Context, stream queue.Ref) (string, error)
	// KeepsJobs reports whether a stream has a queue that does not let its jobs expire.
	KeepsJobs(ctx context.Context, stream queue.Ref) (bool, error)
	// LacksRecords reports whether a feed has yet to copy records of a source.
	LacksRecords(ctx context.Context, feed, source *catalog.StreamRow) (bool, error)
}

func (s archiveShard) Held() archive.Held {
	if s.id.Stream.Internal() {
		return archive.Held{From: meta.MaxOffset}
	}
	s.mu.Lock()
	jobs, feeds, source := s.durable.JobHold(), s.feedsOf(), s.forFeed()
	s.mu.Unlock()
	held := archive.Held{From: jobs.From, By: catalog.Holder{Queue: jobs.Queue}}
	if feeds == nil {
		return held
	}
	if from, feed := feeds.FirstNeeded(s.id, source); from < held.From {
		return archive.Held{From: from, By: catalog.Holder{Feed: feed.String()}}
	}
	return held
}

func (s archiveShard) CompleteHolders(ctx context.Context) error {
	return s.b.CompleteHolders(ctx, s.id)
}

// CompleteHolders makes a shard that this broker leads know of all that holds its records. A queue reaches a new shard
// only with its next worker, and the broker may not have heard of a new feed.
func (b *Broker) CompleteHolders(ctx context.Context, id meta.ShardID) error {
	if id.Stream.Internal() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	st, err := b.streams.Get(ctx, id.Stream, id.Incarnation)
	if err != nil {
		return err
	}
	if err := b.learnFeeds(ctx, &st.StreamRow); err != nil {
		return err
	}
	if st.Shards == 1 && id.Shard == 0 {
		return nil
	}
	return b.adoptQueues(ctx, &st.StreamRow, id)
}

func (b *Broker) learnFeeds(ctx context.Context, source *catalog.StreamRow) error {
	rows, err := b.feedsCopying(ctx, source)
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return nil
	}
	feeds := b.feeds.Load()
	if feeds == nil {
		return errStarting
	}
	return feeds.Learn(ctx, rows)
}

func (b *Broker) adoptQueues(ctx context.Context, row *catalog.StreamRow, id meta.ShardID) error {
	lacking, err := b.queueStreams(ctx, row)
	if err != nil {
		return err
	}
	if len(lacking) == 0 {
		return nil
	}
	stored, err := b.Positions(ctx, id, "")
	if err != nil {
		return err
	}
	for i := range stored.Groups {
		has := meta.DeadLetterStream(id.Stream, id.Incarnation, stored.Groups[i].Group)
		lacking = slices.DeleteFunc(lacking, func(name meta.StreamName) bool { return name == has })
	}
	if len(lacking) == 0 {
		return nil
	}
	observer := b.observer.Load()
	if observer == nil {
		return errStarting
	}
	stream := queue.Ref{Stream: id.Stream, Incarnation: id.Incarnation, Shards: max(row.Shards, id.Shard+1)}
	return (*observer).AdoptQueues(ctx, stream, id, lacking)
}

// queueStreams returns the internal streams of a stream's queues. Each queue has one.
func (b *Broker) queueStreams(ctx context.Context, row *catalog.StreamRow) (names []meta.StreamName, _ error) {
	for after := ""; ; {
		rows, next, err := b.opts.Catalog.Streams().List(ctx, meta.InternalNamespace, meta.DeadLetterPrefix(row.Name, row.Incarnation), after, 0)
		if err != nil {
			return nil, fmt.Errorf("listing the queues of stream %s: %w", row.Name, err)
		}
		for _, internal := range rows {
			if internal.Shards == queue.InternalShards {
				names = append(names, internal.Name)
			}
		}
		if next == "" {
			return names, nil
		}
		after = next
	}
}

// HasQueue reports whether a stream has a queue.
func (b *Broker) HasQueue(ctx context.Context, row *catalog.StreamRow) (bool, error) {
	names, err := b.queueStreams(ctx, row)
	return len(names) > 0, err
}

// KeepsJobs reports whether a stream has a queue for which retention and expiry wait.
func (b *Broker) KeepsJobs(ctx context.Context, row *catalog.StreamRow) (bool, error) {
	observer := b.observer.Load()
	if observer == nil {
		return false, errStarting
	}
	return (*observer).KeepsJobs(ctx, queue.Ref{Stream: row.Name, Incarnation: row.Incarnation, Shards: row.Shards})
}

// feedsCopying returns the feeds whose patterns match a stream.
func (b *Broker) feedsCopying(ctx context.Context, source *catalog.StreamRow) ([]catalog.StreamRow, error) {
	if source.Config.IsFeed() {
		return nil, nil
	}
	rows, err := b.opts.Catalog.Feeds().List(ctx, source.Name.Namespace)
	if err != nil {
		return nil, fmt.Errorf("listing the feeds of namespace %s: %w", source.Name.Namespace, err)
	}
	return slices.DeleteFunc(rows, func(row catalog.StreamRow) bool { return !row.Config.Feed.Matches(source.Name.Name) }), nil
}

// holderOf implements [expiry.Options.Holder]. It wakes no shard.
func (b *Broker) holderOf(ctx context.Context, cached *catalog.StreamRow) (none catalog.Holder, _ error) {
	hasQueue, err := b.HasQueue(ctx, cached)
	if err != nil {
		return none, err
	}
	feeds, err := b.feedsCopying(ctx, cached)
	if err != nil {
		return none, err
	}
	if !hasQueue && len(feeds) == 0 {
		return none, nil
	}
	observer := b.observer.Load()
	if observer == nil {
		return none, errStarting
	}
	if cached.Config.ExpiresAt != 0 {
		job.Sleep(ctx, appendsInFlight)
	}
	row, err := b.opts.Catalog.Stream(ctx, cached.Name) // It may have gained shards.
	if err != nil {
		return none, err
	}
	if hasQueue {
		name, err := (*observer).HoldingQueue(ctx, queue.Ref{Stream: row.Name, Incarnation: cached.Incarnation, Shards: row.Shards})
		if err != nil {
			return none, err
		}
		if name != "" {
			return catalog.Holder{Queue: name}, nil
		}
	}
	for i := range feeds {
		lacks, err := (*observer).LacksRecords(ctx, &feeds[i], &row)
		if err != nil {
			return none, err
		}
		if lacks {
			return catalog.Holder{Feed: feeds[i].Name.String()}, nil
		}
	}
	return none, nil
}

// Holds returns what queues and feeds keep beyond its time, in one stream or, if that is nil, in all. It reads up to
// limit notes, and removes those that are out of date.
func (b *Broker) Holds(ctx context.Context, of *catalog.StreamRow, limit int) (holds []catalog.Hold, more bool, _ error) {
	notes := b.opts.Catalog.Holds()
	listed, more, err := notes.List(ctx, of, limit)
	if err != nil {
		return nil, false, err
	}
	for _, note := range listed {
		applies, err := b.stillApplies(ctx, note)
		if err != nil && !errors.Is(err, meta.ErrNotFound) && !errors.Is(err, meta.ErrDeleted) {
			return nil, false, err
		}
		if applies {
			holds = append(holds, note)
		} else {
			_ = notes.Remove(ctx, note) // The next reader tries again.
		}
	}
	return holds, more, nil
}

// stillApplies notices what ends a hold without work for its shard: a delete, a new retention, or a renewed TTL.
func (b *Broker) stillApplies(ctx context.Context, note catalog.Hold) (bool, error) {
	st, err := b.streams.Get(ctx, note.Shard.Stream, note.Shard.Incarnation)
	if err != nil {
		return false, err
	}
	if note.Until != 0 {
		deadline, err := b.opts.Catalog.Deadlines().Get(ctx, st.StreamRow)
		return err == nil && deadline == note.Until, err
	}
	if catalog.RetentionOf(st.Effective) == note.Retention {
		return true, nil
	}
	st, err = b.streams.Load(ctx, note.Shard.Stream) // The shard's leader may know newer settings than the cache.
	return err == nil && catalog.RetentionOf(st.Effective) == note.Retention, err
}

// StreamHolds is [Broker.Holds] for the description of a stream. It returns none if the catalog does not answer.
func (b *Broker) StreamHolds(ctx context.Context, st *Stream) []catalog.Hold {
	if !archive.RemovesRecords(st.Effective) && !st.Config.Expires() {
		return nil
	}
	if b.registry.CutOff() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, describeHoldsTimeout)
	defer cancel()
	holds, _, err := b.Holds(ctx, &st.StreamRow, int(st.Shards)+1)
	if err != nil {
		b.opts.Logger.Debug("reading the holds of a stream failed", "stream", st.Name.String(), "error", err)
	}
	return holds
}
