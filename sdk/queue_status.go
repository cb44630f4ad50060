package sdk

import (
	"context"
	"errors"
	"strings"
	"time"

	"connectrpc.com/connect"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// JobState says where a job is on its way through a queue.
type JobState string

// The states of a job.
const (
	JobWaiting   JobState = "waiting"   // It waits for a worker, or for an earlier job of its key.
	JobDelayed   JobState = "delayed"   // It has a [Delay], or was postponed.
	JobRunning   JobState = "running"   // A worker holds it.
	JobRetrying  JobState = "retrying"  // An attempt has failed, and the next is not due yet.
	JobDone      JobState = "done"      // It was acknowledged, skipped by a reset, or discarded as a dead letter.
	JobDead      JobState = "dead"      // It is a dead letter, or is being stored as one.
	JobCancelled JobState = "cancelled" // A shard remembers its last 1000 cancellations. Earlier ones count as done.
	JobRemoved   JobState = "removed"   // The stream no longer has the record. The job may have run before.
)

// JobStatus describes one job.
type JobStatus struct {
	State JobState `json:"state"`
	// Failures is the number of failed attempts. It is not kept for a job that is done or cancelled.
	Failures int `json:"failures"`
	// DueTime is when a delayed or retrying job is due.
	DueTime time.Time `json:"dueTime,omitzero"`
	// StartTime is when a running job was delivered.
	StartTime time.Time `json:"startTime,omitzero"`
	// Reason is that of the last failure. A change of leader loses it, unless the job is a dead letter.
	Reason string `json:"reason,omitempty"`
	// DeadLetterID is nil unless the job is stored as a dead letter.
	DeadLetterID *uint64 `json:"deadLetterId,omitempty"`
	// Redriven says that the job was a dead letter before.
	Redriven bool `json:"redriven,omitempty"`
}

// Status returns the state of the job at the position that its append returned. The error is [ErrNotFound] if
// the queue or the record does not exist, and [ErrStreamDeleted] or [ErrRewound] if the position is no longer valid.
func (q *Queue) Status(ctx context.Context, at Position) (JobStatus, error) {
	return q.callJob(ctx, "look up a job of", at, func(e *endpoint, ctx context.Context, at *Position) (*varvev1.JobStatus, error) {
		r, err := e.jobs.GetJob(ctx, &varvev1.GetJobRequest{
			Stream: q.stream, Group: q.group, Shard: at.Shard, Offset: at.Offset, Incarnation: optional(at.Incarnation), Lineage: optional(at.Lineage),
		})
		return r.GetJob(), err
	})
}

// Cancel keeps this queue from delivering a job that is waiting, delayed or retrying. It returns the status after
// the call. Any state but [JobCancelled] means that the call came too late, which is no error. See also [Queue.Status].
func (q *Queue) Cancel(ctx context.Context, at Position) (JobStatus, error) {
	return q.callJob(ctx, "cancel a job of", at, func(e *endpoint, ctx context.Context, at *Position) (*varvev1.JobStatus, error) {
		r, err := e.jobs.CancelJob(ctx, &varvev1.CancelJobRequest{
			Stream: q.stream, Group: q.group, Shard: at.Shard, Offset: at.Offset, Incarnation: optional(at.Incarnation), Lineage: optional(at.Lineage),
		})
		return r.GetJob(), err
	})
}

func (q *Queue) callJob(ctx context.Context, verb string, at Position, send func(*endpoint, context.Context, *Position) (*varvev1.JobStatus, error)) (JobStatus, error) {
	if at.Unknown {
		return JobStatus{}, invalidf(q.op(verb), "the append did not return the record's offset")
	}
	m, err := call(ctx, q.client, q.op(verb), always, &at, send)
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		err = invalidf(q.op(verb), "the server cannot look up or cancel jobs: %s", upgradeAdvice)
	}
	if m == nil {
		return JobStatus{}, err
	}
	s := JobStatus{
		State:    JobState(strings.ToLower(strings.TrimPrefix(m.GetState().String(), "JOB_STATE_"))),
		Failures: int(m.GetFailures()), Reason: m.GetReason(), DeadLetterID: m.DeadLetterId, Redriven: m.GetRedriven(),
	}
	if t := m.GetDueTime(); t != nil {
		s.DueTime = t.AsTime()
	}
	if t := m.GetStartTime(); t != nil {
		s.StartTime = t.AsTime()
	}
	return s, nil
}

// tracksJobs reports whether the cluster has the feature "queue-jobs". A worker may lack the permission to list features.
func (q *Queue) tracksJobs(ctx context.Context) bool {
	_, err := q.Status(ctx, Position{})
	return err == nil || errors.Is(err, ErrNotFound)
}
