package connect

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// backgroundService answers BackgroundService and BackgroundPeerService.
type backgroundService struct{ *Server }

func (s *backgroundService) ListBackgroundJobs(ctx context.Context, _ *varvev1.ListBackgroundJobsRequest) (*varvev1.ListBackgroundJobsResponse, error) {
	brokers, err := s.api.Background.List(ctx, callerOf(ctx))
	if err != nil {
		return nil, err
	}
	return &varvev1.ListBackgroundJobsResponse{Brokers: each(brokers, brokerJobsOut)}, nil
}

func (s *backgroundService) GetBrokerJobs(ctx context.Context, _ *peerpb.GetBrokerJobsRequest) (*peerpb.GetBrokerJobsResponse, error) {
	report, err := s.api.Background.Own(ctx, callerOf(ctx))
	if err != nil {
		return nil, err
	}
	return &peerpb.GetBrokerJobsResponse{Jobs: each(report.Jobs, backgroundJobOut), ReportTime: optionalTimeOut(report.Time)}, nil
}

// BrokerJobs implements facade.Peers.
func (p *Peers) BrokerJobs(ctx context.Context, of api.Registration) (adminapi.JobReport, error) {
	to := p.dialer.Client(peer.Call, of.ID, of.Addresses...).AsBroker()
	r, err := p.backgroundPeer.GetBrokerJobs(via(ctx, to), &peerpb.GetBrokerJobsRequest{})
	if err != nil {
		return adminapi.JobReport{}, fmt.Errorf("calling %s: %w", to.Address(), err)
	}
	return adminapi.JobReport{Time: optionalTimeIn(r.GetReportTime()), Jobs: each(r.GetJobs(), backgroundJobIn)}, nil
}

func brokerJobsOut(b adminapi.BrokerJobs) *varvev1.BrokerJobs {
	return &varvev1.BrokerJobs{
		Broker:     string(b.Broker),
		State:      reportStateOut(b.State),
		Unknown:    b.Unknown,
		Jobs:       each(b.Report.Jobs, backgroundJobOut),
		ReportTime: optionalTimeOut(b.Report.Time),
	}
}

func reportStateOut(state adminapi.ReportState) varvev1.BrokerJobsState {
	switch state {
	case adminapi.Reported:
		return varvev1.BrokerJobsState_BROKER_JOBS_STATE_REPORTED
	case adminapi.NoAnswer:
		return varvev1.BrokerJobsState_BROKER_JOBS_STATE_NO_ANSWER
	case adminapi.BrokerDown:
		return varvev1.BrokerJobsState_BROKER_JOBS_STATE_DOWN
	}
	return varvev1.BrokerJobsState_BROKER_JOBS_STATE_UNSPECIFIED
}

func backgroundJobOut(s job.Status) *varvev1.BackgroundJob {
	return &varvev1.BackgroundJob{
		Name:            string(s.Name),
		Successes:       s.Successes,
		Failures:        s.Failures,
		LastSuccessTime: optionalTimeOut(s.LastSuccess),
		LastFailureTime: optionalTimeOut(s.LastFailure),
		LastError:       s.LastError,
		Running:         uint64(s.Running),
		Backlog:         uint64(s.Backlog),
		Waiting:         durationpb.New(s.Waiting),
		Stalled:         s.Stalled,
		Failing:         s.Failing(),
	}
}

func backgroundJobIn(j *varvev1.BackgroundJob) job.Status {
	return job.Status{
		Name:        job.Name(j.GetName()),
		Successes:   j.GetSuccesses(),
		Failures:    j.GetFailures(),
		LastSuccess: optionalTimeIn(j.GetLastSuccessTime()),
		LastFailure: optionalTimeIn(j.GetLastFailureTime()),
		LastError:   j.GetLastError(),
		Running:     int(j.GetRunning()),
		Backlog:     int(j.GetBacklog()),
		Waiting:     j.GetWaiting().AsDuration(),
		Stalled:     j.GetStalled(),
	}
}

// optionalTimeOut returns nil for the zero time.
func optionalTimeOut(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// optionalTimeIn returns the zero time for nil.
func optionalTimeIn(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
