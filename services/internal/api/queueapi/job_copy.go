package queueapi

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file finds the job in a feed's queue by the position of its original. A feed has no index, but a copy is
// appended at about the same time as its original.

const (
	// maxSourceSearch is the most streams that are looked at to find a source without its name.
	maxSourceSearch = 100_000
	// A call waits copyWait for a record to be copied, and looks again after each copyPoll.
	copyWait, copyPoll = 5 * time.Second, 50 * time.Millisecond
	// Most copies have an append time between these distances from that of their original.
	usuallyBefore, usuallyAfter = time.Second, 10 * time.Second
)

// isOfAnotherStream reports whether a request has failed because it has an incarnation that is not that of its feed.
func (s Queues) isOfAnotherStream(ctx context.Context, failure error) bool {
	gone, ok := errors.AsType[*api.StreamDeleted](failure)
	if !ok || gone.Current == 0 {
		return false
	}
	current, err := s.broker.Streams().Get(ctx, gone.Stream, gone.Current)
	return err == nil && current.Config.IsFeed()
}

// jobOfCopy is [Queues.Job] for the position of a source's record.
func (s Queues) jobOfCopy(ctx context.Context, by api.Caller, r JobRequest) (job JobStatus, err error) {
	asked, _ := r.Stream.Wanted()
	validate := func() error {
		if asked == 0 {
			return meta.Invalidf("a position in a source needs its incarnation: pass the whole position that the append returned")
		}
		return nil
	}
	r.Stream.Incarnation = nil
	err = s.onQueue(ctx, by, r.QueueRef, validate, func(q queue.Ref) error {
		row, err := s.catalog.Stream(ctx, q.Stream)
		if err != nil {
			return err
		}
		o := original{Queues: s, feed: &row, offset: r.Offset, lineage: r.Lineage, id: meta.ShardID{Incarnation: asked, Shard: r.Shard}}
		if o.id.Stream, err = s.sourceOf(ctx, &row, r.Source, asked); err != nil {
			return err
		}
		if err := s.authorizeJob(ctx, by, q, r.Action, o.id.Stream); err != nil {
			return err
		}
		copied, err := o.findCopy(ctx)
		if err != nil {
			return err
		}
		if copied == nil {
			job = JobStatus{State: queue.JobRemoved}
			return o.checkRemoved(ctx)
		}
		job, err = s.jobAt(ctx, by, q, JobRequest{Shard: copied.Shard, Offset: meta.Offset(copied.Offset), Action: r.Action})
		return err
	})
	return job, err
}

// sourceOf checks the name of a source, or finds it by its incarnation if it is empty.
func (s Queues) sourceOf(ctx context.Context, row *catalog.StreamRow, name string, incarnation meta.Incarnation) (meta.StreamName, error) {
	if !row.Config.IsFeed() {
		return meta.StreamName{}, meta.Invalidf("stream %s is not a feed, so its jobs have no source: leave that out", row.Name)
	}
	if name == "" {
		return s.findSource(ctx, row, incarnation)
	}
	source, err := meta.ParseStreamName(name)
	if err != nil {
		return source, err
	}
	if source.Namespace != row.Name.Namespace {
		return source, meta.Invalidf("stream %s is not a source of feed %s: give the full name, which begins with %s/", source, row.Name, row.Name.Namespace)
	}
	if !row.Config.Feed.MayHave(source.Name) {
		return source, meta.Invalidf("stream %s is not a source of feed %s, which copies %s in namespace %s", source, row.Name, row.Config.Feed.Patterns, row.Name.Namespace)
	}
	return source, nil
}

// findSource returns the only source with an incarnation. Those are unique only within a name. One that is not the
// time of its creation comes from a floor, and may also be that of deleted streams.
func (s Queues) findSource(ctx context.Context, row *catalog.StreamRow, incarnation meta.Incarnation) (source meta.StreamName, _ error) {
	unclear := meta.Invalidf("stream %s is a feed, and the position does not tell which of its sources is meant: name the source too", row.Name)
	seen := 0
	for _, pattern := range row.Config.Feed.Patterns {
		prefix, _, _ := strings.Cut(pattern, "*")
		for after, more := "", true; more; more = after != "" {
			streams, next, err := s.catalog.Streams().List(ctx, row.Name.Namespace, prefix, after, 0)
			if err != nil {
				return source, err
			}
			if seen += len(streams); seen > maxSourceSearch {
				return source, unclear
			}
			for _, st := range streams {
				if st.Incarnation != incarnation || st.Name == source || !row.Config.Feed.Matches(st.Name.Name) {
					continue
				}
				if source.Name != "" || meta.Micros(st.Incarnation) != st.Created {
					return source, unclear
				}
				source = st.Name
			}
			after = next
		}
	}
	if source.Name != "" {
		return source, nil
	}
	if deleted, err := s.catalog.Tombstones().Get(ctx, row.Name); err == nil && deleted.Through == incarnation {
		return source, &api.StreamDeleted{Stream: row.Name, Asked: incarnation, Current: row.Incarnation}
	}
	return source, unclear
}

// original is a record of a source.
type original struct {
	Queues
	feed    *catalog.StreamRow
	id      meta.ShardID
	offset  meta.Offset
	lineage meta.Lineage // It is 0 if the caller has not named it.
	deleted bool
}

// findCopy returns the first copy of the record, or nil if the feed no longer has it or never will.
func (o *original) findCopy(ctx context.Context) (*queue.Record, error) {
	appended, exists, err := o.appendTime(ctx)
	if err != nil {
		return nil, err
	}
	early, late := appended-micros(usuallyBefore), appended+micros(usuallyAfter)
	for giveUp := time.Now().Add(copyWait); ; {
		for _, times := range [...][2]meta.Micros{{early, late}, {appended - micros(clock.Tolerance), early}, {late, 0}} {
			if copied, err := o.search(ctx, times[0], times[1]); copied != nil || err != nil {
				return copied, err
			}
		}
		if coming, err := o.mayBeCopied(ctx, appended); !exists || !coming {
			return nil, err
		}
		if time.Now().After(giveUp) {
			return nil, meta.Errorf(meta.ErrUnavailable, "feed %s has not copied the record yet: try again, and see its lag with `varve stream describe`", o.feed.Name)
		}
		if err := o.core.Pause(ctx, copyPoll); err != nil {
			return nil, err
		}
	}
}

// checkRemoved fails if a record without a copy may still become a job, so that no caller takes it for removed.
func (o *original) checkRemoved(ctx context.Context) error {
	source := o.id.Stream
	if !o.deleted {
		if !o.feed.Config.Feed.Matches(source.Name) {
			return meta.Errorf(meta.ErrNotFound, "feed %s has no copy of the record, and no longer copies stream %s", o.feed.Name, source)
		}
		return nil
	}
	deleted, err := o.catalog.Tombstones().Get(ctx, source)
	if err == nil && !deleted.Covers(o.id.Incarnation) {
		return meta.Errorf(meta.ErrNotFound, "the position is not in stream %s, unless that was deleted long ago: name the stream of the append as the source", source)
	}
	return err
}

// appendTime returns when the record was appended. If the source no longer has it, that was not before the result.
func (o *original) appendTime(ctx context.Context) (at meta.Micros, exists bool, _ error) {
	row, err := o.catalog.Stream(ctx, o.id.Stream)
	if err != nil && !api.IsGone(err) {
		return 0, false, err
	}
	if o.deleted = row.Incarnation != o.id.Incarnation; o.deleted {
		return min(meta.Micros(o.id.Incarnation), o.broker.DueClock()), false, nil // That is about the time of its creation.
	}
	absent := meta.Errorf(meta.ErrNotFound, "shard %d of stream %s has no record at offset %d: pass the position that the append returned", o.id.Shard, o.id.Stream, o.offset)
	if o.id.Shard >= row.Shards {
		return 0, false, absent
	}
	if o.lineage != 0 {
		if _, err := o.core.RequireLineage(ctx, o.id, o.lineage, o.offset+1); err != nil {
			return 0, false, err
		}
	}
	start, tail, err := o.queues.Ends(ctx, o.id)
	if err != nil || o.offset < start {
		return row.Created, false, err
	}
	if o.offset >= tail {
		return 0, false, absent
	}
	found, err := o.queues.Find(ctx, anyQueue(o.id), o.id, o.offset, queue.Search{})
	if err == nil && found == nil {
		err = meta.Errorf(meta.ErrUnavailable, "offset %d of stream %s waits for the end of a transaction: try again", o.offset, o.id.Stream)
	}
	if err != nil || meta.Offset(found.Offset) != o.offset { // It was compacted or aborted.
		return row.Created, false, err
	}
	return found.AppendTime, true, nil
}

// search looks for a copy with an append time in a range.
func (o *original) search(ctx context.Context, since, until meta.Micros) (*queue.Record, error) {
	shard := feed.ShardOf(o.feed, o.id.Stream)
	query := queue.Search{Key: []byte(o.id.Stream.String()), Filter: feed.OriginFilter(o.id, o.offset), Since: max(since, 0), Until: until}
	for from := meta.Offset(0); ; {
		copied, err := o.queues.Find(ctx, anyQueue(shard), shard, from, query)
		if copied == nil {
			return nil, err
		}
		if same, err := o.isIn(ctx, feed.LineageOf(&copied.Record)); same || err != nil {
			return copied, err
		}
		from = meta.Offset(copied.Offset) + 1
	}
}

// isIn reports whether a lineage of the source had this record at its offset, and not one that a restore has lost.
func (o *original) isIn(ctx context.Context, lineage meta.Lineage) (bool, error) {
	if o.deleted || lineage == o.lineage {
		return lineage == cmp.Or(o.lineage, lineage), nil
	}
	_, err := o.core.RequireLineage(ctx, o.id, lineage, o.offset+1)
	if _, rewound := errors.AsType[*api.Rewound](err); rewound {
		return false, nil
	}
	return err == nil, err
}

// mayBeCopied reports whether a record that has no copy may still get one. If the feed has lost records that are as
// new, it has probably lost the copy too.
func (o *original) mayBeCopied(ctx context.Context, appended meta.Micros) (bool, error) {
	config := &o.feed.Config.Feed
	if !config.Matches(o.id.Stream.Name) || appended < config.SinceFor(o.id.Stream.Name) {
		return false, nil
	}
	shard := feed.ShardOf(o.feed, o.id.Stream)
	start, _, err := o.queues.Ends(ctx, shard)
	if start == 0 || o.broker.DueClock() < appended+micros(usuallyAfter) {
		return err == nil, err
	}
	older, err := o.queues.Find(ctx, anyQueue(shard), shard, 0, queue.Search{Until: appended})
	return older != nil, err
}

func micros(d time.Duration) meta.Micros { return meta.Micros(d.Microseconds()) }
