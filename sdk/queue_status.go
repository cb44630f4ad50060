package sdk

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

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
	JobDone      JobState = "done"      // It was acknowledged, skipped by a reset or a filter, or discarded as a dead letter.
	JobDead      JobState = "dead"      // It is a dead letter, or is being stored as one.
	JobCancelled JobState = "cancelled" // A shard remembers its last 1000 cancellations. Earlier ones count as done.
	JobRemoved   JobState = "removed"   // The stream no longer has the record. The job may have run before.
	JobBlocked   JobState = "blocked"   // It waits for an earlier job of its key. Only [Queue.Jobs] tells this from waiting.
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
//
// In the queue of a feed, the position may also be that of the original record; see [Queue.From].
func (q *Queue) Status(ctx context.Context, at Position) (JobStatus, error) {
	return q.From("").Status(ctx, at)
}

// Cancel keeps this queue from delivering a job that is waiting, delayed or retrying. It returns the status after
// the call. Any state but [JobCancelled] means that the call came too late, which is no error. See also [Queue.Status].
func (q *Queue) Cancel(ctx context.Context, at Position) (JobStatus, error) {
	return q.From("").Cancel(ctx, at)
}

// RetryNow ends the wait of a job that is retrying or was postponed, and returns the status after the call. A job in
// another state stays as it is, which is no error. See also [Queue.Status].
func (q *Queue) RetryNow(ctx context.Context, at Position) (JobStatus, error) {
	return q.From("").RetryNow(ctx, at)
}

// SourceJobs are the jobs that the queue of a feed has of one source.
type SourceJobs struct {
	queue  *Queue
	source string
}

// From returns the jobs of one source in the queue of a feed. They are named by the positions that the appends to that
// source returned:
//
//	status, err := client.Queue("app/all-chats", "agent").From("app/chat/ada").Cancel(ctx, position)
//
// Without the name, the server must find the source by the position, which fails if the feed has very many.
func (q *Queue) From(source string) SourceJobs {
	if source == "" {
		return SourceJobs{queue: q}
	}
	return SourceJobs{q, fullName(source)}
}

// Status is [Queue.Status] for a position in the source.
func (s SourceJobs) Status(ctx context.Context, at Position) (JobStatus, error) {
	return s.call(ctx, "look up a job of", at, func(e *endpoint, ctx context.Context, at *Position) (*varvev1.JobStatus, error) {
		r, err := e.jobs.GetJob(ctx, &varvev1.GetJobRequest{
			Stream: s.queue.stream, Group: s.queue.group, Source: s.source,
			Shard: at.Shard, Offset: at.Offset, Incarnation: optional(at.Incarnation), Lineage: optional(at.Lineage),
		})
		return r.GetJob(), err
	})
}

// Cancel is [Queue.Cancel] for a position in the source.
func (s SourceJobs) Cancel(ctx context.Context, at Position) (JobStatus, error) {
	return s.call(ctx, "cancel a job of", at, func(e *endpoint, ctx context.Context, at *Position) (*varvev1.JobStatus, error) {
		r, err := e.jobs.CancelJob(ctx, &varvev1.CancelJobRequest{
			Stream: s.queue.stream, Group: s.queue.group, Source: s.source,
			Shard: at.Shard, Offset: at.Offset, Incarnation: optional(at.Incarnation), Lineage: optional(at.Lineage),
		})
		return r.GetJob(), err
	})
}

// RetryNow is [Queue.RetryNow] for a position in the source.
func (s SourceJobs) RetryNow(ctx context.Context, at Position) (JobStatus, error) {
	return s.call(ctx, "retry a job of", at, func(e *endpoint, ctx context.Context, at *Position) (*varvev1.JobStatus, error) {
		r, err := e.backlog.RetryJob(ctx, &varvev1.RetryJobRequest{
			Stream: s.queue.stream, Group: s.queue.group, Source: s.source,
			Shard: at.Shard, Offset: at.Offset, Incarnation: optional(at.Incarnation), Lineage: optional(at.Lineage),
		})
		return r.GetJob(), err
	})
}

func (s SourceJobs) call(ctx context.Context, verb string, at Position, send func(*endpoint, context.Context, *Position) (*varvev1.JobStatus, error)) (JobStatus, error) {
	op := s.queue.op(verb)
	if at.Unknown {
		return JobStatus{}, invalidf(op, "the append did not return the record's offset")
	}
	if s.source != "" && at.Incarnation == 0 {
		return JobStatus{}, invalidf(op, "a position in a source needs its incarnation: pass the whole position that the append returned")
	}
	m, err := call(ctx, s.queue.client, op, always, &at, send)
	if m == nil {
		return JobStatus{}, err
	}
	return jobStatusOf(m), nil
}

func jobStatusOf(m *varvev1.JobStatus) JobStatus {
	return JobStatus{
		State:    JobState(strings.ToLower(strings.TrimPrefix(m.GetState().String(), "JOB_STATE_"))),
		Failures: int(m.GetFailures()), Reason: m.GetReason(), DeadLetterID: m.DeadLetterId, Redriven: m.GetRedriven(),
		DueTime: timeOrZero(m.GetDueTime()), StartTime: timeOrZero(m.GetStartTime()),
	}
}

func timeOrZero(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
