package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of ActivityPeerService.

func (s *queueService) GetQueueActivity(ctx context.Context, r *peerpb.GetQueueActivityRequest) (*peerpb.GetQueueActivityResponse, error) {
	name, _ := meta.ParseStreamName(r.GetStream()) // A malformed name has no activity.
	a, err := s.api.Queues.BrokerActivity(ctx, callerOf(ctx), queueapi.QueueID{Stream: name, Incarnation: meta.Incarnation(r.GetIncarnation()), Group: r.GetGroup()})
	return &peerpb.GetQueueActivityResponse{
		Workers: a.Workers, Holders: a.Holders, DeliveredRate: a.Delivered, DoneRate: a.Done, FailedRate: a.Failed, Partial: a.Partial,
		PushError: a.Push.Error, PushErrorTime: int64(a.Push.Failed), PushSuccessTime: int64(a.Push.Succeeded),
	}, err
}

// QueueActivity implements queueapi.Forwarder.
func (f *forwarder) QueueActivity(ctx context.Context, q queueapi.QueueID) (queueapi.BrokerActivity, error) {
	request := &peerpb.GetQueueActivityRequest{Stream: q.Stream.String(), Incarnation: uint64(q.Incarnation), Group: q.Group}
	m, err := f.activityPeer.GetQueueActivity(via(ctx, f), request)
	return queueapi.BrokerActivity{
		Workers: m.GetWorkers(), Holders: m.GetHolders(), Partial: m.GetPartial(),
		QueueRates: queueapi.QueueRates{Delivered: m.GetDeliveredRate(), Done: m.GetDoneRate(), Failed: m.GetFailedRate()},
		Push:       queueapi.PushResults{Error: m.GetPushError(), Failed: meta.Micros(m.GetPushErrorTime()), Succeeded: meta.Micros(m.GetPushSuccessTime())},
	}, err
}

func activityOut(a queueapi.QueueActivity) *varvev1.QueueActivity {
	return &varvev1.QueueActivity{
		Workers: uint32(a.Workers), WorkerNames: a.Names, DeliveredRate: a.Delivered, DoneRate: a.Done, FailedRate: a.Failed, Partial: a.Partial,
	}
}
