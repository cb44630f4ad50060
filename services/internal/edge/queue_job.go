package edge

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
)

// This file serves JobService.

func (s *queueService) GetJob(ctx context.Context, r *varvev1.GetJobRequest) (*varvev1.GetJobResponse, error) {
	job, err := s.api.Queues.Job(ctx, callerOf(ctx), queueapi.JobRequest{
		QueueRef: queueRefIn(r, r.Incarnation), Shard: r.GetShard(), Offset: meta.Offset(r.GetOffset()), Lineage: meta.Lineage(r.GetLineage()),
	})
	return &varvev1.GetJobResponse{Job: jobOut(job)}, err
}

func (s *queueService) CancelJob(ctx context.Context, r *varvev1.CancelJobRequest) (*varvev1.CancelJobResponse, error) {
	job, err := s.api.Queues.Job(ctx, callerOf(ctx), queueapi.JobRequest{
		QueueRef: queueRefIn(r, r.Incarnation), Shard: r.GetShard(), Offset: meta.Offset(r.GetOffset()), Lineage: meta.Lineage(r.GetLineage()), Cancel: true,
	})
	return &varvev1.CancelJobResponse{Job: jobOut(job)}, err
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
