package connect

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file converts the replies of QueuePeerService to and from their messages.

// queueReplyOut chooses the message by the type of the result. No two requests declare the same one.
func queueReplyOut(reply queueapi.QueueReply, q queueapi.QueueName) *peerpb.RunQueueOperationResponse {
	m := &peerpb.RunQueueOperationResponse{Missing: reply.Missing, ConsumerGroup: reply.ConsumerGroup, WrongWorker: reply.WrongWorker}
	switch r := reply.Result.(type) {
	case queueapi.ShardStatusResult:
		result := &peerpb.QueueStatusResult{
			Status:          queueShardOut(r.ShardStatus),
			Settings:        queueSettingsOut(r.Settings),
			Push:            r.Push.AppendTo(nil),
			PausedByRestore: r.PausedByRestore,
			Next:            uint64(r.Next),
		}
		m.Result = &peerpb.RunQueueOperationResponse_Status{Status: result}
	case []string:
		result := &peerpb.QueueQueuesResult{Names: r}
		m.Result = &peerpb.RunQueueOperationResponse_Queues{Queues: result}
	case queueapi.QueuePush:
		result := &peerpb.QueueSetPushResult{Push: r.AppendTo(nil)}
		m.Result = &peerpb.RunQueueOperationResponse_SetPush{SetPush: result}
	case bool:
		result := &peerpb.QueueWaitResult{Ready: r}
		m.Result = &peerpb.RunQueueOperationResponse_Wait{Wait: result}
	case []queueapi.Delivery:
		result := &peerpb.QueueTakeResult{Deliveries: deliveriesOut(r, q.Stream, q.Group)}
		m.Result = &peerpb.RunQueueOperationResponse_Take{Take: result}
	case queueapi.ShardSettleResult:
		result := &peerpb.QueueSettleResult{
			Stale:  each(r.Stale, func(i int) uint32 { return uint32(i) }),
			Streak: streakOut(r.Streak),
		}
		m.Result = &peerpb.RunQueueOperationResponse_Settle{Settle: result}
	case queueapi.QueueStreak:
		result := &peerpb.QueueShareStreakResult{Streak: streakOut(r)}
		m.Result = &peerpb.RunQueueOperationResponse_ShareStreak{ShareStreak: result}
	case queueapi.ShardPermitResult:
		result := &peerpb.QueuePermitResult{Count: uint64(r.Count), Wait: durationIfSet(r.Wait)}
		m.Result = &peerpb.RunQueueOperationResponse_Permit{Permit: result}
	case []uint64:
		result := &peerpb.QueueLockResult{Keys: r}
		m.Result = &peerpb.RunQueueOperationResponse_Lock{Lock: result}
	case queueapi.JobStatus:
		result := &peerpb.QueueJobResult{Job: jobOut(r)}
		m.Result = &peerpb.RunQueueOperationResponse_Job{Job: result}
	case queueapi.ShardListJobsResult:
		result := &peerpb.QueueListJobsResult{Jobs: each(r.Jobs, listedJobOut), Next: uint64(r.Next)}
		m.Result = &peerpb.RunQueueOperationResponse_ListJobs{ListJobs: result}
	case *queueapi.DeadLetter:
		result := &peerpb.QueueFetchResult{Found: foundOut(r)}
		m.Result = &peerpb.RunQueueOperationResponse_Fetch{Fetch: result}
	case queueapi.ShardSearchResult:
		result := &peerpb.QueueSearchResult{Found: foundOut(r.Found), Next: uint64(r.Next)}
		m.Result = &peerpb.RunQueueOperationResponse_Search{Search: result}
	case queueapi.ShardListLettersResult:
		result := &peerpb.QueueListLettersResult{Letters: each(r.Letters, deadLetterOut), Next: uint64(r.Next)}
		m.Result = &peerpb.RunQueueOperationResponse_ListLetters{ListLetters: result}
	case queueapi.ShardResolveResult:
		result := &peerpb.QueueResolveResult{Count: r.Count, Next: uint64(r.Next)}
		m.Result = &peerpb.RunQueueOperationResponse_Resolve{Resolve: result}
	case queueapi.ShardFindPurgedResult:
		result := &peerpb.QueueFindPurgedResult{End: uint64(r.End), Next: uint64(r.Next)}
		m.Result = &peerpb.RunQueueOperationResponse_FindPurged{FindPurged: result}
	case meta.Offset:
		result := &peerpb.QueueEraseResult{Next: uint64(r)}
		m.Result = &peerpb.RunQueueOperationResponse_Erase{Erase: result}
	}
	return m
}

func queueReplyIn(m *peerpb.RunQueueOperationResponse, q queueapi.QueueName) (reply queueapi.QueueReply, err error) {
	reply.Missing = m.GetMissing()
	reply.ConsumerGroup = m.GetConsumerGroup()
	reply.WrongWorker = m.GetWrongWorker()
	switch r := m.GetResult().(type) {
	case *peerpb.RunQueueOperationResponse_Status:
		reply.Result = statusResultIn(r.Status)
	case *peerpb.RunQueueOperationResponse_Queues:
		reply.Result = r.Queues.GetNames()
	case *peerpb.RunQueueOperationResponse_SetPush:
		reply.Result = queueapi.DecodePush(r.SetPush.GetPush())
	case *peerpb.RunQueueOperationResponse_Wait:
		reply.Result = r.Wait.GetReady()
	case *peerpb.RunQueueOperationResponse_Take:
		reply.Result, err = deliveriesIn(r.Take.GetDeliveries(), q)
	case *peerpb.RunQueueOperationResponse_Settle:
		reply.Result = queueapi.ShardSettleResult{
			Stale:  each(r.Settle.GetStale(), func(i uint32) int { return int(i) }),
			Streak: streakIn(r.Settle.GetStreak()),
		}
	case *peerpb.RunQueueOperationResponse_ShareStreak:
		reply.Result = streakIn(r.ShareStreak.GetStreak())
	case *peerpb.RunQueueOperationResponse_Permit:
		reply.Result = queueapi.ShardPermitResult{
			Count: int(r.Permit.GetCount()),
			Wait:  r.Permit.GetWait().AsDuration(),
		}
	case *peerpb.RunQueueOperationResponse_Lock:
		reply.Result = r.Lock.GetKeys()
	case *peerpb.RunQueueOperationResponse_Job:
		reply.Result = jobIn(r.Job.GetJob())
	case *peerpb.RunQueueOperationResponse_ListJobs:
		reply.Result = queueapi.ShardListJobsResult{
			Jobs: each(r.ListJobs.GetJobs(), listedJobIn),
			Next: meta.Offset(r.ListJobs.GetNext()),
		}
	case *peerpb.RunQueueOperationResponse_Fetch:
		reply.Result = foundIn(r.Fetch.GetFound())
	case *peerpb.RunQueueOperationResponse_Search:
		reply.Result = queueapi.ShardSearchResult{
			Found: foundIn(r.Search.GetFound()),
			Next:  meta.Offset(r.Search.GetNext()),
		}
	case *peerpb.RunQueueOperationResponse_ListLetters:
		reply.Result = queueapi.ShardListLettersResult{
			Letters: each(r.ListLetters.GetLetters(), deadLetterIn),
			Next:    meta.Offset(r.ListLetters.GetNext()),
		}
	case *peerpb.RunQueueOperationResponse_Resolve:
		reply.Result = queueapi.ShardResolveResult{
			Count: r.Resolve.GetCount(),
			Next:  meta.Offset(r.Resolve.GetNext()),
		}
	case *peerpb.RunQueueOperationResponse_FindPurged:
		reply.Result = queueapi.ShardFindPurgedResult{
			End:  meta.Offset(r.FindPurged.GetEnd()),
			Next: meta.Offset(r.FindPurged.GetNext()),
		}
	case *peerpb.RunQueueOperationResponse_Erase:
		reply.Result = meta.Offset(r.Erase.GetNext())
	}
	return reply, err
}

func statusResultIn(m *peerpb.QueueStatusResult) queueapi.ShardStatusResult {
	status := queueShardIn(m.GetStatus(), m.GetSettings())
	status.Push = queueapi.DecodePush(m.GetPush())
	status.PausedByRestore = m.GetPausedByRestore()
	return queueapi.ShardStatusResult{ShardStatus: status, Next: meta.Offset(m.GetNext())}
}

func deliveriesIn(messages []*varvev1.Delivery, q queueapi.QueueName) ([]queueapi.Delivery, error) {
	deliveries := make([]queueapi.Delivery, len(messages))
	for i, m := range messages {
		receipt, err := queueapi.ParseReceipt(m.GetReceipt(), q.Stream, q.Group)
		if err != nil {
			return nil, err
		}
		deliveries[i] = queueapi.Delivery{
			Record:     queueRecordIn(m.GetRecord(), m.GetShard()),
			Receipt:    receipt,
			Lease:      m.GetLease().AsDuration(),
			JobTimeout: m.GetJobTimeout().AsDuration(),
			Alone:      m.GetAlone(),
		}
	}
	return deliveries, nil
}

// foundOut converts a record that may be absent.
func foundOut(l *queueapi.DeadLetter) *varvev1.DeadLetter {
	if l == nil {
		return nil
	}
	return deadLetterOut(*l)
}

func foundIn(m *varvev1.DeadLetter) *queueapi.DeadLetter {
	if m == nil {
		return nil
	}
	return new(deadLetterIn(m))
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
