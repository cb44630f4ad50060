package connect

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of QueuePeerService and PurgePeerService.

func (s *queueService) CallQueueShard(ctx context.Context, r *peerpb.CallQueueShardRequest) (*peerpb.CallQueueShardResponse, error) {
	name, err := meta.ParseStreamName(r.GetStream())
	if err != nil {
		name = meta.StreamName{} // The call is authorized first, and then finds no shard.
	}
	c := queueapi.QueueCall{
		Op: queueapi.QueueOp(r.GetOp()), Shard: meta.ShardID{Stream: name, Incarnation: meta.Incarnation(r.GetIncarnation()), Shard: r.GetShard()},
		Settings: queueSettingsIn(r.GetSettings()), Wait: r.GetWait().AsDuration(), Limit: int(r.GetLimit()),
		Batch: r.GetBatch(), From: meta.Offset(r.GetFrom()), Until: meta.Offset(r.GetUntil()), IDs: letterIDsIn(r.GetIds()),
		Source: r.GetSourceShard(), Streak: streakIn(r.GetStreak()), Push: queueapi.DecodePush(r.GetPush()), Search: searchIn(r.GetSearch()),
	}
	c.Locks.Origin, c.Locks.Version, c.Locks.Keys = r.GetLocks().GetOrigin(), r.GetLocks().GetVersion(), r.GetLocks().GetKeys()
	q, how := &c.Queue, &c.Settlement
	q.Stream, q.Incarnation, q.Group = name, c.Shard.Incarnation, r.GetGroup()
	if internal := r.GetInternalIncarnation(); internal != 0 {
		c.Shard.Stream, c.Shard.Incarnation = meta.DeadLetterStream(name, q.Incarnation, q.Group), meta.Incarnation(internal)
	}
	how.Action, how.Duration, how.Reason = queueapi.QueueAction(r.GetAction()), r.GetDuration().AsDuration(), r.GetReason()
	how.UseBackoff, how.Strict = switchIn(r.UseBackoff), r.GetStrict()
	how.Receipts = slices.Grow(how.Receipts, len(r.GetReceipts()))
	for _, text := range r.GetReceipts() {
		receipt, _ := queueapi.ParseReceipt(text, name, q.Group) // A malformed receipt is zero, and so it is stale.
		how.Receipts = append(how.Receipts, receipt)
	}
	reply, err := s.api.Queues.CallShard(ctx, callerOf(ctx), c)
	return &peerpb.CallQueueShardResponse{
		Missing: reply.Missing, ConsumerGroup: reply.ConsumerGroup, Ready: reply.Ready, Deliveries: deliveriesOut(reply.Deliveries, name, q.Group),
		Stale: each(reply.Stale, func(i int) uint32 { return uint32(i) }), Letters: each(reply.Letters, deadLetterOut),
		Count: reply.Count, Next: uint64(reply.Next), Status: queueShardOut(reply.Status), Settings: queueSettingsOut(reply.Status.Settings),
		Streak: streakOut(reply.Streak), Keys: reply.Keys, Wait: durationIfSet(reply.Wait), Job: jobOut(reply.Job),
		Push: reply.Status.Push.AppendTo(nil), PausedByRestore: reply.Status.PausedByRestore, WrongWorker: reply.WrongWorker,
		Jobs: each(reply.Jobs, listedJobOut), Queues: reply.Queues,
	}, err
}

// queueErrorIn is [leaderErrorIn] that keeps the kind of a refused append. Dead letters are refused only for their size.
func queueErrorIn(c *queueapi.QueueCall, err error) error {
	err = leaderErrorIn(err)
	if len(c.Batch) > batch.MaxBatch && api.Classify(err).Class == api.ClassInvalid {
		return meta.Errorf(batch.ErrTooLarge, "%w", err)
	}
	return err
}

// CallQueueShard implements queueapi.Forwarder.
func (f *forwarder) CallQueueShard(ctx context.Context, c queueapi.QueueCall) (queueapi.QueueReply, error) {
	q, how := &c.Queue, &c.Settlement
	m := &peerpb.CallQueueShardRequest{
		Op: uint32(c.Op), Stream: q.Stream.String(), Incarnation: uint64(q.Incarnation), Group: q.Group, Shard: c.Shard.Shard,
		Settings: queueSettingsOut(c.Settings), Wait: durationpb.New(c.Wait), Limit: uint32(c.Limit), Push: c.Push.AppendTo(nil),
		Action: uint32(how.Action), Duration: durationpb.New(how.Duration), Reason: how.Reason, Strict: how.Strict,
		Batch: c.Batch, From: uint64(c.From), Until: uint64(c.Until), Ids: each(c.IDs, func(id meta.Offset) uint64 { return uint64(id) }),
		SourceShard: c.Source, Streak: streakOut(c.Streak), Locks: &peerpb.QueueKeyLocks{Origin: c.Locks.Origin, Version: c.Locks.Version, Keys: c.Locks.Keys},
	}
	if c.Op == queueapi.ListShardJobs || c.Op == queueapi.SearchShard {
		m.Search = searchOut(&c.Search)
	}
	if how.UseBackoff != 0 {
		m.UseBackoff = new(how.UseBackoff == queueapi.QueueOn)
	}
	if c.Shard.Stream.Internal() {
		m.InternalIncarnation = uint64(c.Shard.Incarnation)
	}
	for _, r := range how.Receipts {
		m.Receipts = append(m.Receipts, r.Encode(q.Stream, q.Group))
	}
	out, err := peerpb.NewQueuePeerServiceClient(f, peer.BaseURL, noGzip()).CallQueueShard(ctx, m)
	if err != nil {
		return queueapi.QueueReply{}, queueErrorIn(&c, err)
	}
	reply := queueapi.QueueReply{
		Missing: out.GetMissing(), ConsumerGroup: out.GetConsumerGroup(), Ready: out.GetReady(), WrongWorker: out.GetWrongWorker(),
		Stale: each(out.GetStale(), func(i uint32) int { return int(i) }), Letters: each(out.GetLetters(), deadLetterIn),
		Count: out.GetCount(), Next: meta.Offset(out.GetNext()), Status: queueShardIn(out.GetStatus(), out.GetSettings()),
		Streak: streakIn(out.GetStreak()), Keys: out.GetKeys(), Wait: out.GetWait().AsDuration(), Job: jobIn(out.GetJob()),
		Jobs: each(out.GetJobs(), listedJobIn), Queues: out.GetQueues(),
	}
	reply.Status.Push, reply.Status.PausedByRestore = queueapi.DecodePush(out.GetPush()), out.GetPausedByRestore()
	reply.Deliveries = slices.Grow(reply.Deliveries, len(out.GetDeliveries()))
	for _, d := range out.GetDeliveries() {
		receipt, err := queueapi.ParseReceipt(d.GetReceipt(), q.Stream, q.Group)
		if err != nil {
			return queueapi.QueueReply{}, err
		}
		reply.Deliveries = append(reply.Deliveries, queueapi.Delivery{
			Record: queueRecordIn(d.GetRecord(), d.GetShard()), Receipt: receipt, Lease: d.GetLease().AsDuration(), Alone: d.GetAlone(),
			JobTimeout: d.GetJobTimeout().AsDuration(),
		})
	}
	return reply, nil
}

func searchOut(s *queueapi.QueueSearch) *peerpb.QueueSearch {
	return &peerpb.QueueSearch{Key: s.Key, Filter: s.Filter, Since: timeIfSet(s.Since), Until: timeIfSet(s.Until), All: s.All}
}

func searchIn(m *peerpb.QueueSearch) queueapi.QueueSearch {
	return queueapi.QueueSearch{Key: m.GetKey(), Filter: m.GetFilter(), Since: timeIn(m.GetSince()), Until: timeIn(m.GetUntil()), All: m.GetAll()}
}

func (s *queueService) AnnouncePurges(ctx context.Context, r *peerpb.AnnouncePurgesRequest) (*peerpb.AnnouncePurgesResponse, error) {
	var purged []meta.Tombstone
	for text, through := range r.GetThrough() {
		if name, err := meta.ParseStreamName(text); err == nil { // No copy has an invalid name.
			purged = append(purged, meta.Tombstone{Stream: name, Through: meta.Incarnation(through)})
		}
	}
	return &peerpb.AnnouncePurgesResponse{}, s.api.Queues.AnnouncePurges(ctx, callerOf(ctx), purged)
}

// AnnouncePurges implements queueapi.Forwarder.
func (f *forwarder) AnnouncePurges(ctx context.Context, purged []meta.Tombstone) error {
	m := &peerpb.AnnouncePurgesRequest{Through: map[string]uint64{}}
	for _, t := range purged {
		m.Through[t.Stream.String()] = uint64(t.Through)
	}
	_, err := peerpb.NewPurgePeerServiceClient(f, peer.BaseURL, noGzip()).AnnouncePurges(ctx, m)
	return leaderErrorIn(err)
}

func streakOut(s queueapi.QueueStreak) *peerpb.QueueStreak {
	m := &peerpb.QueueStreak{Serials: []uint64{s.Succeeded.Serial}, Times: []int64{int64(s.Succeeded.Time)}}
	for _, r := range s.Failed {
		if r.Serial != 0 {
			m.Serials, m.Times = append(m.Serials, r.Serial), append(m.Times, int64(r.Time))
		}
	}
	return m
}

func streakIn(m *peerpb.QueueStreak) (s queueapi.QueueStreak) {
	for i := range min(len(m.GetSerials()), len(m.GetTimes()), 1+len(s.Failed)) {
		r := &s.Succeeded
		if i > 0 {
			r = &s.Failed[i-1]
		}
		r.Serial, r.Time = m.GetSerials()[i], meta.Micros(m.GetTimes()[i])
	}
	return s
}

func queueRecordIn(r *varvev1.Record, shard uint32) queueapi.QueueRecord {
	return queueapi.QueueRecord{Shard: shard, AppendTime: timeIn(r.GetAppendTime()), Record: batch.Record{
		Key: r.GetKey(), Value: r.GetValue(), Headers: each(r.GetHeaders(), headerIn), Time: r.GetCreateTime().AsTime().UnixMilli(), Offset: int64(r.GetOffset()),
	}}
}

func deadLetterIn(m *varvev1.DeadLetter) queueapi.DeadLetter {
	return queueapi.DeadLetter{
		ID: meta.Offset(m.GetId()), Record: queueRecordIn(m.GetRecord(), m.GetShard()), Attempts: uint16(m.GetAttempts()), Reason: m.GetReason(),
		Time: timeIn(m.GetDeadTime()), Omitted: m.GetOmitted(),
	}
}

func queueShardIn(m *varvev1.QueueShard, settings *varvev1.QueueSettings) queueapi.QueueShard {
	return queueapi.QueueShard{
		Shard: m.GetShard(), Settings: queueSettingsIn(settings), Position: meta.Offset(m.GetPosition()), Start: meta.Offset(m.GetStartOffset()), Tail: meta.Offset(m.GetTail()),
		Unfinished: m.GetBacklog(), Leased: m.GetLeased(), Delayed: m.GetDelayed(), Dying: m.GetDying(), Removed: m.GetRemoved(), AtLimit: m.GetAtLimit(),
		LowOnSpace: m.GetLowOnSpace(), Scheduled: m.GetScheduled(), NextDue: timeIn(m.GetNextDueTime()),
		OldestReady: timeIn(m.GetOldestReadyTime()), Retrying: m.GetRetrying(), Estimated: m.GetEstimated(), ProbingUntil: timeIn(m.GetProbingUntil()),
		Blocked: m.GetBlocked(), ForgotCancellations: m.GetForgotCancellations(),
	}
}
