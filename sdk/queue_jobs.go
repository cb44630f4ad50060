package sdk

import (
	"context"
	"iter"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// JobsOptions are the options of [Queue.Jobs].
type JobsOptions struct {
	// Key, unless it is empty, selects all unfinished jobs with that key. In a feed, the key is the name of the source.
	Key string
	// All also selects the jobs that wait only for a worker, or for their [Delay].
	All bool
}

// ListedJob is an unfinished job.
type ListedJob struct {
	Position // For [Queue.RetryNow] and [Queue.Cancel].
	Key      []byte
	JobStatus
}

// Jobs yields the jobs that are running, have failed or were postponed, and those that wait for them. They come in the
// order of shards and offsets, and the redriven ones last. An error ends the sequence.
func (q *Queue) Jobs(ctx context.Context, o JobsOptions) iter.Seq2[ListedJob, error] {
	op := q.op("list the jobs of")
	return pages(func(token string) (jobs []ListedJob, next string, _ error) {
		request := &varvev1.ListJobsRequest{Stream: q.stream, Group: q.group, Key: []byte(o.Key), All: o.All, PageSize: listPage, PageToken: token}
		r, err := call(ctx, q.client, op, readOnly, request, func(e *endpoint, ctx context.Context, r *varvev1.ListJobsRequest) (*varvev1.ListJobsResponse, error) {
			return e.backlog.ListJobs(ctx, r)
		})
		for _, j := range r.GetJobs() {
			at := Position{Shard: j.GetShard(), Offset: j.GetOffset(), Incarnation: r.GetIncarnation(), AppendTime: j.GetAppendTime().AsTime()}
			jobs = append(jobs, ListedJob{at, j.GetKey(), jobStatusOf(j.GetStatus())})
		}
		return jobs, r.GetNextPageToken(), err
	})
}
