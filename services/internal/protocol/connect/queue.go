package connect

import (
	"cmp"
	"context"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
)

// queueService serves QueueService, JobService, BacklogService, PushService and their services between brokers.
type queueService struct{ *Server }

// queueRequest is a message that names a queue.
type queueRequest interface {
	streamRequest
	GetGroup() string
}

func queueRefIn(r queueRequest, incarnation *uint64) queueapi.QueueRef {
	return queueapi.QueueRef{Stream: streamRefIn(r, incarnation), Group: r.GetGroup()}
}

// Durations are converted with AsDuration, which saturates, and the operations check their range.

func (s *queueService) Receive(ctx context.Context, r *varvev1.ReceiveRequest) (*varvev1.ReceiveResponse, error) {
	got, err := s.api.Queues.Receive(ctx, callerOf(ctx), queueapi.ReceiveRequest{
		QueueRef: queueRefIn(r, r.Incarnation), MaxRecords: r.GetMaxRecords(), Wait: r.GetWait().AsDuration(), Worker: r.GetWorker(),
		MustExist: r.GetMustExist(),
	})
	return &varvev1.ReceiveResponse{Deliveries: deliveriesOut(got.Deliveries, got.Stream, r.GetGroup()), Incarnation: uint64(got.Incarnation)}, err
}

func (s *queueService) settle(ctx context.Context, r interface {
	queueRequest
	GetReceipts() []string
}, request queueapi.SettleRequest,
) (refused []*varvev1.RefusedReceipt, err error) {
	request.QueueRef, request.Receipts = queueRefIn(r, nil), r.GetReceipts()
	outcomes, err := s.api.Queues.Settle(ctx, callerOf(ctx), request)
	for i, outcome := range outcomes {
		if outcome != nil && err == nil {
			d, _ := detail(outcome)
			refused = append(refused, &varvev1.RefusedReceipt{Index: uint32(i), Error: d})
		}
	}
	return refused, err
}

func (s *queueService) Ack(ctx context.Context, r *varvev1.AckRequest) (*varvev1.AckResponse, error) {
	refused, err := s.settle(ctx, r, queueapi.SettleRequest{Action: queueapi.QueueAck, Worker: r.GetWorker()})
	return &varvev1.AckResponse{Refused: refused}, err
}

func (s *queueService) Nack(ctx context.Context, r *varvev1.NackRequest) (*varvev1.NackResponse, error) {
	request := queueapi.SettleRequest{Action: queueapi.QueueNack, Duration: r.GetDelay().AsDuration(), Reason: r.GetReason(), UseBackoff: switchIn(r.UseBackoff)}
	if r.GetPostpone() {
		request.Action = queueapi.QueuePostpone
	} else if r.GetRelease() {
		request.Action = queueapi.QueueRelease
	}
	refused, err := s.settle(ctx, r, request)
	return &varvev1.NackResponse{Refused: refused}, err
}

func (s *queueService) Extend(ctx context.Context, r *varvev1.ExtendRequest) (*varvev1.ExtendResponse, error) {
	refused, err := s.settle(ctx, r, queueapi.SettleRequest{Action: queueapi.QueueExtend, Duration: r.GetLease().AsDuration(), Worker: r.GetWorker()})
	return &varvev1.ExtendResponse{Refused: refused}, err
}

func (s *queueService) Reject(ctx context.Context, r *varvev1.RejectRequest) (*varvev1.RejectResponse, error) {
	refused, err := s.settle(ctx, r, queueapi.SettleRequest{Action: queueapi.QueueReject, Reason: r.GetReason()})
	return &varvev1.RejectResponse{Refused: refused}, err
}

func (s *queueService) ConfigureQueue(ctx context.Context, r *varvev1.ConfigureQueueRequest) (*varvev1.ConfigureQueueResponse, error) {
	settings, err := s.api.Queues.Configure(ctx, callerOf(ctx), queueapi.ConfigureQueueRequest{
		QueueRef: queueRefIn(r, r.Incarnation), Settings: queueSettingsIn(r.GetSettings()), Mode: queueapi.ConfigureMode(r.GetMode()),
		Confirm: r.GetConfirm(),
	})
	return &varvev1.ConfigureQueueResponse{Settings: queueSettingsOut(settings)}, err
}

func (s *queueService) DescribeQueue(ctx context.Context, r *varvev1.DescribeQueueRequest) (*varvev1.DescribeQueueResponse, error) {
	d, err := s.api.Queues.Describe(ctx, callerOf(ctx), queueRefIn(r, r.Incarnation))
	return &varvev1.DescribeQueueResponse{
		Settings: queueSettingsOut(d.Settings), Shards: each(d.Shards, queueShardOut), Redriven: queueShardOut(d.Redriven),
		DeadLetters: d.DeadLetters, Incarnation: uint64(d.Incarnation), OutageGrace: durationIfSet(d.OutageGrace), Activity: activityOut(d.Activity),
		HasPush: len(d.Shards) > 0 && d.Shards[0].Push.URL != "", Holds: d.Holds,
	}, err
}

func (s *queueService) DeleteQueue(ctx context.Context, r *varvev1.DeleteQueueRequest) (*varvev1.DeleteQueueResponse, error) {
	return &varvev1.DeleteQueueResponse{}, s.api.Queues.Delete(ctx, callerOf(ctx), queueRefIn(r, r.Incarnation))
}

func (s *queueService) ListDeadLetters(ctx context.Context, r *varvev1.ListDeadLettersRequest) (*varvev1.ListDeadLettersResponse, error) {
	page, err := s.api.Queues.ListDeadLetters(ctx, callerOf(ctx), queueapi.DeadLettersRequest{
		QueueRef: queueRefIn(r, r.Incarnation), From: meta.Offset(r.GetFromId()), Limit: r.GetMaxLetters(),
	})
	return &varvev1.ListDeadLettersResponse{Letters: each(page.Letters, deadLetterOut), NextId: (*uint64)(page.Next), Incarnation: uint64(page.Incarnation)}, err
}

func (s *queueService) RedriveDeadLetters(ctx context.Context, r *varvev1.RedriveDeadLettersRequest) (*varvev1.RedriveDeadLettersResponse, error) {
	count, err := s.api.Queues.ResolveDeadLetters(ctx, callerOf(ctx), queueapi.ResolveRequest{
		QueueRef: queueRefIn(r, r.Incarnation), IDs: letterIDsIn(r.GetIds()), All: r.GetAll(),
	})
	return &varvev1.RedriveDeadLettersResponse{Count: count}, err
}

func (s *queueService) DiscardDeadLetters(ctx context.Context, r *varvev1.DiscardDeadLettersRequest) (*varvev1.DiscardDeadLettersResponse, error) {
	count, err := s.api.Queues.ResolveDeadLetters(ctx, callerOf(ctx), queueapi.ResolveRequest{
		QueueRef: queueRefIn(r, r.Incarnation), IDs: letterIDsIn(r.GetIds()), All: r.GetAll(), Discard: true,
	})
	return &varvev1.DiscardDeadLettersResponse{Count: count}, err
}

func letterIDsIn(ids []uint64) []meta.Offset {
	return each(ids, func(id uint64) meta.Offset { return meta.Offset(id) })
}

func queueSettingsIn(m *varvev1.QueueSettings) (s queueapi.QueueSettings) {
	if m == nil {
		return s
	}
	s = queueapi.QueueSettings{
		Lease: m.GetLease().AsDuration(), MaxAttempts: m.GetMaxAttempts(), MaxUnfinished: m.GetMaxUnfinished(),
		Ordered: switchIn(m.Ordered), Paused: switchIn(m.Paused), JobTimeout: settingIn(m.GetJobTimeout()),
		RetryDelay: settingIn(m.GetRetryDelay()), MaxRetryDelay: settingIn(m.GetMaxRetryDelay()), OutageGrace: settingIn(m.GetOutageGrace()),
		ExpireJobs: switchIn(m.ExpireJobs), PausedByUndelete: m.GetPausedByUndelete(),
	}
	if m.Filter != nil {
		s.Filter = cmp.Or(m.GetFilter(), queueapi.NoFilter)
	}
	if m.GetRateLimit() < 0 {
		s.RateLimit = math.Inf(-1) // It must not be taken for QueueNone.
	} else if m.RateLimit != nil {
		s.RateLimit = cmp.Or(m.GetRateLimit(), queueapi.QueueNone)
	}
	return s
}

// settingIn converts a duration for which 0 turns the setting off.
func settingIn(d *durationpb.Duration) time.Duration {
	if d == nil {
		return 0
	}
	return cmp.Or(d.AsDuration(), queueapi.QueueNone)
}

func switchIn(on *bool) queueapi.QueueSwitch {
	switch {
	case on == nil:
		return 0
	case *on:
		return queueapi.QueueOn
	}
	return queueapi.QueueOff
}

// queueSettingsOut converts complete settings, and omits those that are off.
func queueSettingsOut(s queueapi.QueueSettings) *varvev1.QueueSettings {
	m := &varvev1.QueueSettings{
		Lease: durationpb.New(s.Lease), MaxAttempts: s.MaxAttempts, MaxUnfinished: s.MaxUnfinished, JobTimeout: durationIfSet(s.JobTimeout),
		RetryDelay: durationIfSet(s.RetryDelay), MaxRetryDelay: durationIfSet(s.MaxRetryDelay), PausedByUndelete: s.PausedByUndelete,
	}
	if s.OutageGrace != 0 {
		m.OutageGrace = durationpb.New(max(s.OutageGrace, 0))
	}
	if s.HasFilter() {
		m.Filter = &s.Filter
	}
	if s.RateLimit > 0 {
		m.RateLimit = &s.RateLimit
	}
	if s.Ordered == queueapi.QueueOn {
		m.Ordered = new(true)
	}
	if s.Paused == queueapi.QueueOn {
		m.Paused = new(true)
	}
	if s.ExpireJobs == queueapi.QueueOn {
		m.ExpireJobs = new(true)
	}
	return m
}

func durationIfSet(d time.Duration) *durationpb.Duration {
	if d <= 0 {
		return nil
	}
	return durationpb.New(d)
}

func queueShardOut(s queueapi.QueueShard) *varvev1.QueueShard {
	m := &varvev1.QueueShard{
		Shard: s.Shard, Position: uint64(s.Position), StartOffset: uint64(s.Start), Tail: uint64(s.Tail),
		Backlog: s.Unfinished, Leased: s.Leased, Delayed: s.Delayed, Dying: s.Dying, Removed: s.Removed, AtLimit: s.AtLimit, LowOnSpace: s.LowOnSpace,
		Ready: s.Ready(), OldestReadyTime: timeIfSet(s.OldestReady), Retrying: s.Retrying, Estimated: s.Estimated, ProbingUntil: timeIfSet(s.ProbingUntil),
		Blocked: s.Blocked, ForgotCancellations: s.ForgotCancellations,
	}
	if s.Scheduled > 0 {
		m.Scheduled, m.NextDueTime = s.Scheduled, timeOut(s.NextDue)
	}
	return m
}

// queueRecordMessages are the messages of one record, which are allocated together.
type queueRecordMessages struct {
	record            varvev1.Record
	offset            uint64
	appended, created timestamppb.Timestamp
}

func (m *queueRecordMessages) fill(r *queueapi.QueueRecord) *varvev1.Record {
	appended, created := r.AppendTime.Time(), batch.PortableTime(r.Time)
	m.appended.Seconds, m.appended.Nanos = appended.Unix(), int32(appended.Nanosecond())
	m.created.Seconds, m.created.Nanos = created.Unix(), int32(created.Nanosecond())
	m.offset = uint64(r.Offset)
	m.record = varvev1.Record{Key: r.Key, Value: r.Value, Headers: each(r.Headers, headerOut), Offset: &m.offset, AppendTime: &m.appended, CreateTime: &m.created}
	return &m.record
}

func deliveriesOut(deliveries []queueapi.Delivery, stream meta.StreamName, group string) []*varvev1.Delivery {
	n := len(deliveries)
	out, messages, records := make([]*varvev1.Delivery, n), make([]varvev1.Delivery, n), make([]queueRecordMessages, n)
	var lease *durationpb.Duration
	for i := range deliveries {
		d := &deliveries[i]
		if i == 0 || d.Lease != deliveries[i-1].Lease {
			lease = durationpb.New(d.Lease)
		}
		messages[i] = varvev1.Delivery{
			Id: d.ID, Record: records[i].fill(&d.Record), Shard: d.Shard, Receipt: d.Receipt.Encode(stream, group),
			Attempt: uint32(d.Receipt.Attempt), Lease: lease, Redriven: d.Receipt.Redriven, Alone: d.Alone, JobTimeout: durationIfSet(d.JobTimeout),
		}
		out[i] = &messages[i]
	}
	return out
}

func deadLetterOut(l queueapi.DeadLetter) *varvev1.DeadLetter {
	return &varvev1.DeadLetter{
		Id: uint64(l.ID), Record: new(queueRecordMessages).fill(&l.Record), Shard: l.Shard, Attempts: uint32(l.Attempts), Reason: l.Reason,
		DeadTime: timeOut(l.Time), Omitted: l.Omitted,
	}
}
