package queueapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/queue"
	"github.com/varve-io/varve/services/internal/security/access"
)

// The types of package queue that describe a job.
type (
	JobStatus = queue.JobStatus
	JobState  = queue.JobState
)

// JobRequest names a job by the position that its append returned.
type JobRequest struct {
	QueueRef
	Shard   uint32
	Offset  meta.Offset
	Lineage meta.Lineage // It is not checked if it is 0.
	Cancel  bool
}

// Job returns the status of a job. If the request says so, it first cancels the job unless that is too late.
func (s Queues) Job(ctx context.Context, by api.Caller, r JobRequest) (job JobStatus, err error) {
	err = s.onQueue(ctx, by, r.QueueRef, nothingToValidate, func(q queue.Ref) (err error) {
		if err := s.catalog.Require(ctx, catalog.FeatureQueueJobs, "looking up or cancelling a job"); err != nil {
			return err
		}
		t, id, err := s.core.FindShard(ctx, by.Unthrottled(), access.Consume, api.ShardRef{Stream: api.StreamRef{Name: q.Stream.String(), Incarnation: &q.Incarnation}, Shard: r.Shard})
		if err == nil && r.Lineage != 0 {
			_, err = s.core.RequireLineage(ctx, id, r.Lineage, r.Offset+1)
		}
		if err != nil {
			return err
		}
		op := queue.OpLookup
		if r.Cancel {
			op = queue.OpCancel
		}
		q.Shards = t.Shards
		job, err = s.queues.Job(ctx, q, op, r.Shard, r.Offset)
		return err
	})
	return job, s.explainFeedPosition(ctx, err)
}

// explainFeedPosition corrects the error for the position of a source's record in the queue of a feed. Its
// incarnation would otherwise be taken for that of a deleted feed.
func (s Queues) explainFeedPosition(ctx context.Context, failure error) error {
	gone, ok := errors.AsType[*api.StreamDeleted](failure)
	if !ok || gone.Current == 0 {
		return failure
	}
	current, err := s.broker.Streams().Get(ctx, gone.Stream, gone.Current)
	if err != nil || !current.Config.IsFeed() {
		return failure
	}
	deleted, err := s.catalog.Tombstone(ctx, gone.Stream)
	if err != nil {
		return failure
	}
	if gone.Asked <= deleted.Through {
		return failure
	}
	return meta.Invalidf("stream %s is a feed, and the position is not one of its own: pass the shard and offset of the record's copy in the feed", gone.Stream)
}
