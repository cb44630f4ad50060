package connect

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
)

// This file serves JobService and BacklogService.

// jobRequest is a message that names a job.
type jobRequest interface {
	queueRequest
	GetShard() uint32
	GetOffset() uint64
	GetLineage() uint64
	GetSource() string
}

func (s *queueService) onJob(ctx context.Context, r jobRequest, incarnation *uint64, action queueapi.JobAction) (*varvev1.JobStatus, error) {
	job, err := s.api.Queues.Job(ctx, callerOf(ctx), queueapi.JobRequest{
		QueueRef: queueRefIn(r, incarnation), Shard: r.GetShard(), Offset: meta.Offset(r.GetOffset()), Lineage: meta.Lineage(r.GetLineage()),
		Source: r.GetSource(), Action: action,
	})
	return jobOut(job), err
}

func (s *queueService) GetJob(ctx context.Context, r *varvev1.GetJobRequest) (*varvev1.GetJobResponse, error) {
	job, err := s.onJob(ctx, r, r.Incarnation, queueapi.LookUpJob)
	return &varvev1.GetJobResponse{Job: job}, err
}

func (s *queueService) CancelJob(ctx context.Context, r *varvev1.CancelJobRequest) (*varvev1.CancelJobResponse, error) {
	job, err := s.onJob(ctx, r, r.Incarnation, queueapi.CancelJob)
	return &varvev1.CancelJobResponse{Job: job}, err
}

func (s *queueService) RetryJob(ctx context.Context, r *varvev1.RetryJobRequest) (*varvev1.RetryJobResponse, error) {
	job, err := s.onJob(ctx, r, r.Incarnation, queueapi.RetryJob)
	return &varvev1.RetryJobResponse{Job: job}, err
}

func (s *queueService) ListJobs(ctx context.Context, r *varvev1.ListJobsRequest) (*varvev1.ListJobsResponse, error) {
	page, err := s.api.Queues.ListJobs(ctx, callerOf(ctx), queueapi.ListJobsRequest{
		QueueRef: queueRefIn(r, r.Incarnation), Key: r.GetKey(), All: r.GetAll(), PageSize: r.GetPageSize(), PageToken: r.GetPageToken(),
	})
	return &varvev1.ListJobsResponse{Jobs: each(page.Jobs, listedJobOut), NextPageToken: page.NextPageToken, Incarnation: uint64(page.Incarnation)}, err
}

func listedJobOut(j queueapi.ListedJob) *varvev1.ListedJob {
	return &varvev1.ListedJob{Shard: j.Shard, Offset: uint64(j.Offset), Key: j.Key, AppendTime: timeOut(j.AppendTime), Status: jobOut(j.JobStatus)}
}

func listedJobIn(m *varvev1.ListedJob) queueapi.ListedJob {
	return queueapi.ListedJob{
		Shard: m.GetShard(), Offset: meta.Offset(m.GetOffset()), Key: m.GetKey(), AppendTime: timeIn(m.GetAppendTime()), JobStatus: jobIn(m.GetStatus()),
	}
}

func jobOut(j queueapi.JobStatus) *varvev1.JobStatus {
	if j.State == 0 {
		return nil
	}
	return &varvev1.JobStatus{
		State: varvev1.JobState(j.State), Failures: uint32(j.Failures), DueTime: timeIfSet(j.Due), StartTime: timeIfSet(j.Started),
		Reason: j.Reason, DeadLetterId: (*uint64)(j.Letter), Redriven: j.Redriven,
	}
}

func jobIn(m *varvev1.JobStatus) queueapi.JobStatus {
	if m == nil {
		return queueapi.JobStatus{}
	}
	return queueapi.JobStatus{
		State: queueapi.JobState(m.GetState()), Failures: uint16(m.GetFailures()), Due: timeIn(m.GetDueTime()), Started: timeIn(m.GetStartTime()),
		Reason: m.GetReason(), Letter: (*meta.Offset)(m.DeadLetterId), Redriven: m.GetRedriven(),
	}
}

func timeIfSet(t meta.Micros) *timestamppb.Timestamp {
	if t == 0 {
		return nil
	}
	return timeOut(t)
}
