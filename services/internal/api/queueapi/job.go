package queueapi

import (
	"cmp"
	"context"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/security/access"
)

// The types of package queue that describe a job.
type (
	JobStatus = queue.JobStatus
	JobState  = queue.JobState
	ListedJob = queue.ListedJob
	JobAction = queue.JobAction
)

// The actions on one job.
const (
	LookUpJob = queue.LookUpJob
	CancelJob = queue.CancelJob
	RetryJob  = queue.RetryJob
)

// JobRequest names a job by the position that its append returned.
type JobRequest struct {
	QueueRef
	Shard   uint32
	Offset  meta.Offset
	Lineage meta.Lineage // It is not checked if it is 0.
	// Source is, for the queue of a feed, the stream to which the position and the incarnation belong. If it is
	// empty and the incarnation is not the feed's, the source with that incarnation is meant.
	Source string
	Action JobAction
}

// Job applies an action to a job if its state allows that, and returns its status.
func (s Queues) Job(ctx context.Context, by api.Caller, r JobRequest) (job JobStatus, err error) {
	if r.Source != "" {
		return s.jobOfCopy(ctx, by, r)
	}
	err = s.onQueue(ctx, by, r.QueueRef, nothingToValidate, func(q queue.Ref) (err error) {
		if err := s.authorizeJob(ctx, by, q, r.Action, q.Stream); err != nil {
			return err
		}
		job, err = s.jobAt(ctx, by, q, r)
		return err
	})
	if s.isOfAnotherStream(ctx, err) {
		return s.jobOfCopy(ctx, by, r)
	}
	return job, err
}

// jobAt is [Queues.Job] for a position in the queue's own stream.
func (s Queues) jobAt(ctx context.Context, by api.Caller, q queue.Ref, r JobRequest) (JobStatus, error) {
	t, id, err := s.core.FindShard(ctx, by.Unthrottled(), access.Consume, api.ShardRef{Stream: api.StreamRef{Name: q.Stream.String(), Incarnation: &q.Incarnation}, Shard: r.Shard})
	if err == nil && r.Lineage != 0 {
		_, err = s.core.RequireLineage(ctx, id, r.Lineage, r.Offset+1)
	}
	if err != nil {
		return JobStatus{}, err
	}
	q.Shards = t.Shards
	return s.queues.Job(ctx, q, r.Action, r.Shard, r.Offset)
}

// ListJobsRequest asks for a page of unfinished jobs.
type ListJobsRequest struct {
	QueueRef
	Key       []byte
	All       bool
	PageSize  uint32 // The default is 100.
	PageToken string
}

// JobPage is a page of unfinished jobs.
type JobPage struct {
	Incarnation   meta.Incarnation
	Jobs          []ListedJob
	NextPageToken string // It is empty after the last page.
}

const jobToken = "%d-%d"

// ListJobs returns unfinished jobs without their values. It renews no TTL.
func (s Queues) ListJobs(ctx context.Context, by api.Caller, r ListJobsRequest) (out JobPage, err error) {
	query := queue.JobQuery{Search: queue.Search{Key: r.Key, All: r.All}, Limit: int(cmp.Or(r.PageSize, 100))}
	validate := func() error {
		if r.PageToken == "" {
			return validateCount("jobs", query.Limit)
		}
		if _, err := fmt.Sscanf(r.PageToken, jobToken, &query.From.Shard, &query.From.Offset); err != nil {
			return meta.Invalidf("the page token is not valid: pass the one of the previous page")
		}
		return validateCount("jobs", query.Limit)
	}
	err = s.onQueue(ctx, by.AsLookup(), r.QueueRef, validate, func(q queue.Ref) error {
		st, err := s.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation)
		if err != nil {
			return err
		}
		if source, invalid := meta.ParseStreamName(string(r.Key)); invalid == nil && st.Config.IsFeed() {
			query.OnlyShard = new(feed.ShardOf(&st.StreamRow, source).Shard)
		}
		jobs, next, err := s.queues.Jobs(ctx, q, query)
		out = JobPage{Incarnation: q.Incarnation, Jobs: jobs}
		if next != nil {
			out.NextPageToken = fmt.Sprintf(jobToken, next.Shard, next.Offset)
		}
		return err
	})
	return out, err
}
