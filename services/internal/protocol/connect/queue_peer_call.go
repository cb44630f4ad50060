package connect

import (
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file converts the calls of QueuePeerService to and from their messages.

func queueCallOut(c *queueapi.QueueCall) *peerpb.RunQueueOperationRequest {
	q := c.Queue
	m := &peerpb.RunQueueOperationRequest{Stream: q.Stream.String(), Incarnation: uint64(q.Incarnation), Group: q.Group, Shard: c.Shard.Shard}
	if c.Shard.Stream.Internal() {
		m.InternalIncarnation = uint64(c.Shard.Incarnation)
	}
	switch r := c.Request.(type) {
	case queueapi.ShardStatusRequest:
		call := &peerpb.QueueStatusCall{Read: durationIfSet(r.Read), CountBlocked: r.CountBlocked}
		m.Call = &peerpb.RunQueueOperationRequest_Status{Status: call}
	case queueapi.ShardQueuesRequest:
		m.Call = &peerpb.RunQueueOperationRequest_Queues{Queues: &peerpb.QueueQueuesCall{}}
	case queueapi.ShardCreateRequest:
		call := &peerpb.QueueCreateCall{
			Settings: queueSettingsOut(r.Settings),
			Push:     r.Push.AppendTo(nil),
		}
		m.Call = &peerpb.RunQueueOperationRequest_Create{Create: call}
	case queueapi.ShardConfigureRequest:
		call := &peerpb.QueueConfigureCall{Settings: queueSettingsOut(r.Settings)}
		m.Call = &peerpb.RunQueueOperationRequest_Configure{Configure: call}
	case queueapi.ShardSetPushRequest:
		call := &peerpb.QueueSetPushCall{Push: r.Push.AppendTo(nil)}
		m.Call = &peerpb.RunQueueOperationRequest_SetPush{SetPush: call}
	case queueapi.ShardForgetRequest:
		m.Call = &peerpb.RunQueueOperationRequest_Forget{Forget: &peerpb.QueueForgetCall{}}
	case queueapi.ShardArchiveRequest:
		m.Call = &peerpb.RunQueueOperationRequest_Archive{Archive: &peerpb.QueueArchiveCall{}}
	case queueapi.ShardWaitRequest:
		call := &peerpb.QueueWaitCall{Timeout: durationIfSet(r.Timeout)}
		m.Call = &peerpb.RunQueueOperationRequest_Wait{Wait: call}
	case queueapi.ShardTakeRequest:
		call := &peerpb.QueueTakeCall{Limit: uint32(r.Limit)}
		m.Call = &peerpb.RunQueueOperationRequest_Take{Take: call}
	case queueapi.ShardSettleRequest:
		m.Call = &peerpb.RunQueueOperationRequest_Settle{Settle: settleCallOut(&r, q)}
	case queueapi.ShardShareStreakRequest:
		call := &peerpb.QueueShareStreakCall{Streak: streakOut(r.Streak)}
		m.Call = &peerpb.RunQueueOperationRequest_ShareStreak{ShareStreak: call}
	case queueapi.ShardPermitRequest:
		call := &peerpb.QueuePermitCall{Limit: uint32(r.Limit)}
		m.Call = &peerpb.RunQueueOperationRequest_Permit{Permit: call}
	case queueapi.ShardLockRequest:
		call := &peerpb.QueueLockCall{Locks: keyLocksOut(r.Locks)}
		m.Call = &peerpb.RunQueueOperationRequest_Lock{Lock: call}
	case queueapi.ShardRenewLocksRequest:
		call := &peerpb.QueueRenewLocksCall{SourceShard: r.Source}
		m.Call = &peerpb.RunQueueOperationRequest_RenewLocks{RenewLocks: call}
	case queueapi.ShardJobRequest:
		call := &peerpb.QueueJobCall{
			Action:      peerpb.QueueJobAction(r.Action),
			SourceShard: r.Source,
			Offset:      uint64(r.Offset),
		}
		m.Call = &peerpb.RunQueueOperationRequest_Job{Job: call}
	case queueapi.ShardNoteCancelledRequest:
		call := &peerpb.QueueNoteCancelledCall{Offset: uint64(r.Offset)}
		m.Call = &peerpb.RunQueueOperationRequest_NoteCancelled{NoteCancelled: call}
	case queueapi.ShardListJobsRequest:
		call := &peerpb.QueueListJobsCall{
			From:  uint64(r.From),
			Limit: uint32(r.Limit),
			Key:   r.Key,
			All:   r.All,
		}
		m.Call = &peerpb.RunQueueOperationRequest_ListJobs{ListJobs: call}
	case queueapi.ShardFetchRequest:
		call := &peerpb.QueueFetchCall{Offset: uint64(r.Offset)}
		m.Call = &peerpb.RunQueueOperationRequest_Fetch{Fetch: call}
	case queueapi.ShardSearchRequest:
		call := &peerpb.QueueSearchCall{From: uint64(r.From), Search: searchOut(&r.Search)}
		m.Call = &peerpb.RunQueueOperationRequest_Search{Search: call}
	case queueapi.ShardAppendRequest:
		call := &peerpb.QueueAppendCall{Batch: r.Batch}
		m.Call = &peerpb.RunQueueOperationRequest_Append{Append: call}
	case queueapi.ShardListLettersRequest:
		call := &peerpb.QueueListLettersCall{
			From:  uint64(r.From),
			Until: uint64(r.Until),
			Limit: uint32(r.Limit),
		}
		m.Call = &peerpb.RunQueueOperationRequest_ListLetters{ListLetters: call}
	case queueapi.ShardResolveRequest:
		call := &peerpb.QueueResolveCall{
			Resolution: peerpb.QueueResolution(r.Resolution),
			Ids:        each(r.IDs, func(id meta.Offset) uint64 { return uint64(id) }),
			From:       uint64(r.From),
			Until:      uint64(r.Until),
		}
		m.Call = &peerpb.RunQueueOperationRequest_Resolve{Resolve: call}
	case queueapi.ShardFindPurgedRequest:
		call := &peerpb.QueueFindPurgedCall{From: uint64(r.From)}
		m.Call = &peerpb.RunQueueOperationRequest_FindPurged{FindPurged: call}
	case queueapi.ShardEraseRequest:
		call := &peerpb.QueueEraseCall{From: uint64(r.From), Until: uint64(r.Until)}
		m.Call = &peerpb.RunQueueOperationRequest_Erase{Erase: call}
	}
	return m
}

func queueCallIn(m *peerpb.RunQueueOperationRequest) queueapi.QueueCall {
	name, err := meta.ParseStreamName(m.GetStream())
	if err != nil {
		name = meta.StreamName{} // The call is authorized first, and then finds no shard.
	}
	q := queueapi.QueueName{Stream: name, Incarnation: meta.Incarnation(m.GetIncarnation()), Group: m.GetGroup()}
	id := meta.ShardID{Stream: name, Incarnation: q.Incarnation, Shard: m.GetShard()}
	if internal := m.GetInternalIncarnation(); internal != 0 {
		id.Stream = meta.DeadLetterStream(name, q.Incarnation, q.Group)
		id.Incarnation = meta.Incarnation(internal)
	}
	return queueapi.QueueCall{Queue: q, Shard: id, Request: queueRequestIn(m, q)}
}

// queueRequestIn returns nil for a call that this release does not know.
func queueRequestIn(m *peerpb.RunQueueOperationRequest, q queueapi.QueueName) queueapi.QueueRequest {
	switch call := m.GetCall().(type) {
	case *peerpb.RunQueueOperationRequest_Status:
		return queueapi.ShardStatusRequest{
			Read:         call.Status.GetRead().AsDuration(),
			CountBlocked: call.Status.GetCountBlocked(),
		}
	case *peerpb.RunQueueOperationRequest_Queues:
		return queueapi.ShardQueuesRequest{}
	case *peerpb.RunQueueOperationRequest_Create:
		return queueapi.ShardCreateRequest{
			Settings: queueSettingsIn(call.Create.GetSettings()),
			Push:     queueapi.DecodePush(call.Create.GetPush()),
		}
	case *peerpb.RunQueueOperationRequest_Configure:
		return queueapi.ShardConfigureRequest{Settings: queueSettingsIn(call.Configure.GetSettings())}
	case *peerpb.RunQueueOperationRequest_SetPush:
		return queueapi.ShardSetPushRequest{Push: queueapi.DecodePush(call.SetPush.GetPush())}
	case *peerpb.RunQueueOperationRequest_Forget:
		return queueapi.ShardForgetRequest{}
	case *peerpb.RunQueueOperationRequest_Archive:
		return queueapi.ShardArchiveRequest{}
	case *peerpb.RunQueueOperationRequest_Wait:
		return queueapi.ShardWaitRequest{Timeout: call.Wait.GetTimeout().AsDuration()}
	case *peerpb.RunQueueOperationRequest_Take:
		return queueapi.ShardTakeRequest{Limit: int(call.Take.GetLimit())}
	case *peerpb.RunQueueOperationRequest_Settle:
		return settleCallIn(call.Settle, q)
	case *peerpb.RunQueueOperationRequest_ShareStreak:
		return queueapi.ShardShareStreakRequest{Streak: streakIn(call.ShareStreak.GetStreak())}
	case *peerpb.RunQueueOperationRequest_Permit:
		return queueapi.ShardPermitRequest{Limit: int(call.Permit.GetLimit())}
	case *peerpb.RunQueueOperationRequest_Lock:
		return queueapi.ShardLockRequest{Locks: keyLocksIn(call.Lock.GetLocks())}
	case *peerpb.RunQueueOperationRequest_RenewLocks:
		return queueapi.ShardRenewLocksRequest{Source: call.RenewLocks.GetSourceShard()}
	case *peerpb.RunQueueOperationRequest_Job:
		return queueapi.ShardJobRequest{
			Action: queueapi.JobAction(call.Job.GetAction()),
			Source: call.Job.GetSourceShard(),
			Offset: meta.Offset(call.Job.GetOffset()),
		}
	case *peerpb.RunQueueOperationRequest_NoteCancelled:
		return queueapi.ShardNoteCancelledRequest{Offset: meta.Offset(call.NoteCancelled.GetOffset())}
	case *peerpb.RunQueueOperationRequest_ListJobs:
		return queueapi.ShardListJobsRequest{
			From:  meta.Offset(call.ListJobs.GetFrom()),
			Limit: int(call.ListJobs.GetLimit()),
			Key:   call.ListJobs.GetKey(),
			All:   call.ListJobs.GetAll(),
		}
	case *peerpb.RunQueueOperationRequest_Fetch:
		return queueapi.ShardFetchRequest{Offset: meta.Offset(call.Fetch.GetOffset())}
	case *peerpb.RunQueueOperationRequest_Search:
		return queueapi.ShardSearchRequest{
			From:   meta.Offset(call.Search.GetFrom()),
			Search: searchIn(call.Search.GetSearch()),
		}
	case *peerpb.RunQueueOperationRequest_Append:
		return queueapi.ShardAppendRequest{Batch: call.Append.GetBatch()}
	case *peerpb.RunQueueOperationRequest_ListLetters:
		return queueapi.ShardListLettersRequest{
			From:  meta.Offset(call.ListLetters.GetFrom()),
			Until: meta.Offset(call.ListLetters.GetUntil()),
			Limit: int(call.ListLetters.GetLimit()),
		}
	case *peerpb.RunQueueOperationRequest_Resolve:
		return queueapi.ShardResolveRequest{
			Resolution: queueapi.QueueResolution(call.Resolve.GetResolution()),
			IDs:        letterIDsIn(call.Resolve.GetIds()),
			From:       meta.Offset(call.Resolve.GetFrom()),
			Until:      meta.Offset(call.Resolve.GetUntil()),
		}
	case *peerpb.RunQueueOperationRequest_FindPurged:
		return queueapi.ShardFindPurgedRequest{From: meta.Offset(call.FindPurged.GetFrom())}
	case *peerpb.RunQueueOperationRequest_Erase:
		return queueapi.ShardEraseRequest{
			From:  meta.Offset(call.Erase.GetFrom()),
			Until: meta.Offset(call.Erase.GetUntil()),
		}
	}
	return nil
}

// settleCallOut leaves out what only a push sets, because a push settles its jobs on their leader.
func settleCallOut(r *queueapi.ShardSettleRequest, q queueapi.QueueName) *peerpb.QueueSettleCall {
	how := &r.Settlement
	m := &peerpb.QueueSettleCall{
		Action:   peerpb.QueueSettleAction(how.Action),
		Receipts: make([]string, len(how.Receipts)),
		Duration: durationpb.New(how.Duration),
		Reason:   how.Reason,
		Streak:   streakOut(r.Streak),
	}
	for i, receipt := range how.Receipts {
		m.Receipts[i] = receipt.Encode(q.Stream, q.Group)
	}
	if how.UseBackoff != 0 {
		m.UseBackoff = new(how.UseBackoff == queueapi.QueueOn)
	}
	return m
}

func settleCallIn(m *peerpb.QueueSettleCall, q queueapi.QueueName) queueapi.ShardSettleRequest {
	how := queueapi.QueueSettlement{
		Action:     queueapi.QueueAction(m.GetAction()),
		Duration:   m.GetDuration().AsDuration(),
		Reason:     m.GetReason(),
		UseBackoff: switchIn(m.UseBackoff),
	}
	how.Receipts = slices.Grow(how.Receipts, len(m.GetReceipts()))
	for _, text := range m.GetReceipts() {
		receipt, _ := queueapi.ParseReceipt(text, q.Stream, q.Group) // A malformed receipt is zero, and so it is stale.
		how.Receipts = append(how.Receipts, receipt)
	}
	return queueapi.ShardSettleRequest{Settlement: how, Streak: streakIn(m.GetStreak())}
}

func keyLocksOut(l queueapi.QueueKeyLocks) *peerpb.QueueKeyLocks {
	return &peerpb.QueueKeyLocks{Origin: l.Origin, Version: l.Version, Keys: l.Keys}
}

func keyLocksIn(m *peerpb.QueueKeyLocks) queueapi.QueueKeyLocks {
	return queueapi.QueueKeyLocks{Origin: m.GetOrigin(), Version: m.GetVersion(), Keys: m.GetKeys()}
}

func searchOut(s *queueapi.QueueSearch) *peerpb.QueueSearch {
	return &peerpb.QueueSearch{Key: s.Key, Filter: s.Filter, Since: timeIfSet(s.Since), Until: timeIfSet(s.Until)}
}

func searchIn(m *peerpb.QueueSearch) queueapi.QueueSearch {
	return queueapi.QueueSearch{Key: m.GetKey(), Filter: m.GetFilter(), Since: timeIn(m.GetSince()), Until: timeIn(m.GetUntil())}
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
