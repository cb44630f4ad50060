package connect

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of CallQueueShard, the only call on a queue's shard that release 0.5.0
// knows. It has a number for the operation, and one list of fields for all operations. The file
// translates it to and from the messages of RunQueueOperation.
//
// When catalog.FeatureTypedQueueCalls becomes part of the baseline, delete this file, the call and
// its two messages. Add no operation here.

// The numbers of the operations.
const (
	opStatus        = 1
	opCreate        = 2
	opConfigure     = 3
	opForget        = 4
	opWait          = 5
	opTake          = 6
	opSettle        = 7
	opFetch         = 8
	opAppend        = 9
	opListLetters   = 10
	opRedrive       = 11
	opDiscard       = 12
	opArchive       = 13
	opLookUp        = 14
	opCancel        = 15
	opPermit        = 16
	opLock          = 17
	opRenewLocks    = 18
	opNoteCancelled = 19
	opSetPush       = 20
	opRetry         = 21
	opListJobs      = 22
	opSearch        = 23
	opFindPurged    = 24
	opErase         = 25
	opShareStreak   = 26
	opQueues        = 27 // Release 0.5.0 answers it with "missing".
)

func (s *queueService) CallQueueShard(ctx context.Context, r *peerpb.CallQueueShardRequest) (*peerpb.CallQueueShardResponse, error) {
	typed, err := s.RunQueueOperation(ctx, typedQueueRequest(r))
	if err != nil {
		return nil, err
	}
	return numberedQueueResponse(typed), nil
}

// CallQueueShard implements queueapi.Forwarder.
func (f *forwarder) CallQueueShard(ctx context.Context, c queueapi.QueueCall) (queueapi.QueueReply, error) {
	request := numberedQueueRequest(queueCallOut(&c))
	out, err := f.queuePeer.CallQueueShard(via(ctx, f), request)
	if err != nil {
		return queueapi.QueueReply{}, queueErrorIn(&c, err)
	}
	return queueReplyIn(typedQueueResponse(request.GetOp(), out), c.Queue)
}

func numberedQueueRequest(typed *peerpb.RunQueueOperationRequest) *peerpb.CallQueueShardRequest {
	m := &peerpb.CallQueueShardRequest{
		Stream:              typed.GetStream(),
		Incarnation:         typed.GetIncarnation(),
		Group:               typed.GetGroup(),
		InternalIncarnation: typed.GetInternalIncarnation(),
		Shard:               typed.GetShard(),
	}
	switch call := typed.GetCall().(type) {
	case *peerpb.RunQueueOperationRequest_Status:
		m.Op = opStatus
		m.Wait = call.Status.GetRead()
		if call.Status.GetCountBlocked() {
			m.Limit = 1
		}
	case *peerpb.RunQueueOperationRequest_Queues:
		m.Op = opQueues
	case *peerpb.RunQueueOperationRequest_Create:
		m.Op = opCreate
		m.Settings = call.Create.GetSettings()
		m.Push = call.Create.GetPush()
	case *peerpb.RunQueueOperationRequest_Configure:
		m.Op = opConfigure
		m.Settings = call.Configure.GetSettings()
	case *peerpb.RunQueueOperationRequest_SetPush:
		m.Op = opSetPush
		m.Push = call.SetPush.GetPush()
	case *peerpb.RunQueueOperationRequest_Forget:
		m.Op = opForget
	case *peerpb.RunQueueOperationRequest_Archive:
		m.Op = opArchive
	case *peerpb.RunQueueOperationRequest_Wait:
		m.Op = opWait
		m.Wait = call.Wait.GetTimeout()
	case *peerpb.RunQueueOperationRequest_Take:
		m.Op = opTake
		m.Limit = call.Take.GetLimit()
	case *peerpb.RunQueueOperationRequest_Settle:
		m.Op = opSettle
		m.Action = uint32(call.Settle.GetAction())
		m.Receipts = call.Settle.GetReceipts()
		m.Duration = call.Settle.GetDuration()
		m.Reason = call.Settle.GetReason()
		m.UseBackoff = call.Settle.UseBackoff
		m.Streak = call.Settle.GetStreak()
	case *peerpb.RunQueueOperationRequest_ShareStreak:
		m.Op = opShareStreak
		m.Streak = call.ShareStreak.GetStreak()
	case *peerpb.RunQueueOperationRequest_Permit:
		m.Op = opPermit
		m.Limit = call.Permit.GetLimit()
	case *peerpb.RunQueueOperationRequest_Lock:
		m.Op = opLock
		m.Locks = call.Lock.GetLocks()
	case *peerpb.RunQueueOperationRequest_RenewLocks:
		m.Op = opRenewLocks
		m.SourceShard = call.RenewLocks.GetSourceShard()
	case *peerpb.RunQueueOperationRequest_Job:
		m.Op = opOfJobAction(call.Job.GetAction())
		m.SourceShard = call.Job.GetSourceShard()
		m.From = call.Job.GetOffset()
	case *peerpb.RunQueueOperationRequest_NoteCancelled:
		m.Op = opNoteCancelled
		m.From = call.NoteCancelled.GetOffset()
	case *peerpb.RunQueueOperationRequest_ListJobs:
		m.Op = opListJobs
		m.From = call.ListJobs.GetFrom()
		m.Limit = call.ListJobs.GetLimit()
		m.Search = &peerpb.QueueSearch{Key: call.ListJobs.GetKey(), All: call.ListJobs.GetAll()}
	case *peerpb.RunQueueOperationRequest_Fetch:
		m.Op = opFetch
		m.From = call.Fetch.GetOffset()
	case *peerpb.RunQueueOperationRequest_Search:
		m.Op = opSearch
		m.From = call.Search.GetFrom()
		m.Search = call.Search.GetSearch()
	case *peerpb.RunQueueOperationRequest_Append:
		m.Op = opAppend
		m.Batch = call.Append.GetBatch()
	case *peerpb.RunQueueOperationRequest_ListLetters:
		m.Op = opListLetters
		m.From = call.ListLetters.GetFrom()
		m.Until = call.ListLetters.GetUntil()
		m.Limit = call.ListLetters.GetLimit()
	case *peerpb.RunQueueOperationRequest_Resolve:
		m.Op = opOfResolution(call.Resolve.GetResolution())
		m.Ids = call.Resolve.GetIds()
		m.From = call.Resolve.GetFrom()
		m.Until = call.Resolve.GetUntil()
	case *peerpb.RunQueueOperationRequest_FindPurged:
		m.Op = opFindPurged
		m.From = call.FindPurged.GetFrom()
	case *peerpb.RunQueueOperationRequest_Erase:
		m.Op = opErase
		m.From = call.Erase.GetFrom()
		m.Until = call.Erase.GetUntil()
	}
	return m
}

// typedQueueRequest returns a request without a call for an unknown number, which is then refused.
func typedQueueRequest(m *peerpb.CallQueueShardRequest) *peerpb.RunQueueOperationRequest {
	typed := &peerpb.RunQueueOperationRequest{
		Stream:              m.GetStream(),
		Incarnation:         m.GetIncarnation(),
		Group:               m.GetGroup(),
		InternalIncarnation: m.GetInternalIncarnation(),
		Shard:               m.GetShard(),
	}
	switch m.GetOp() {
	case opStatus:
		call := &peerpb.QueueStatusCall{Read: m.GetWait(), CountBlocked: m.GetLimit() > 0}
		typed.Call = &peerpb.RunQueueOperationRequest_Status{Status: call}
	case opQueues:
		typed.Call = &peerpb.RunQueueOperationRequest_Queues{Queues: &peerpb.QueueQueuesCall{}}
	case opCreate:
		call := &peerpb.QueueCreateCall{Settings: m.GetSettings(), Push: m.GetPush()}
		typed.Call = &peerpb.RunQueueOperationRequest_Create{Create: call}
	case opConfigure:
		call := &peerpb.QueueConfigureCall{Settings: m.GetSettings()}
		typed.Call = &peerpb.RunQueueOperationRequest_Configure{Configure: call}
	case opSetPush:
		call := &peerpb.QueueSetPushCall{Push: m.GetPush()}
		typed.Call = &peerpb.RunQueueOperationRequest_SetPush{SetPush: call}
	case opForget:
		typed.Call = &peerpb.RunQueueOperationRequest_Forget{Forget: &peerpb.QueueForgetCall{}}
	case opArchive:
		typed.Call = &peerpb.RunQueueOperationRequest_Archive{Archive: &peerpb.QueueArchiveCall{}}
	case opWait:
		call := &peerpb.QueueWaitCall{Timeout: m.GetWait()}
		typed.Call = &peerpb.RunQueueOperationRequest_Wait{Wait: call}
	case opTake:
		call := &peerpb.QueueTakeCall{Limit: m.GetLimit()}
		typed.Call = &peerpb.RunQueueOperationRequest_Take{Take: call}
	case opSettle:
		call := &peerpb.QueueSettleCall{
			Action:     peerpb.QueueSettleAction(m.GetAction()),
			Receipts:   m.GetReceipts(),
			Duration:   m.GetDuration(),
			Reason:     m.GetReason(),
			UseBackoff: m.UseBackoff,
			Streak:     m.GetStreak(),
		}
		typed.Call = &peerpb.RunQueueOperationRequest_Settle{Settle: call}
	case opShareStreak:
		call := &peerpb.QueueShareStreakCall{Streak: m.GetStreak()}
		typed.Call = &peerpb.RunQueueOperationRequest_ShareStreak{ShareStreak: call}
	case opPermit:
		call := &peerpb.QueuePermitCall{Limit: m.GetLimit()}
		typed.Call = &peerpb.RunQueueOperationRequest_Permit{Permit: call}
	case opLock:
		call := &peerpb.QueueLockCall{Locks: m.GetLocks()}
		typed.Call = &peerpb.RunQueueOperationRequest_Lock{Lock: call}
	case opRenewLocks:
		call := &peerpb.QueueRenewLocksCall{SourceShard: m.GetSourceShard()}
		typed.Call = &peerpb.RunQueueOperationRequest_RenewLocks{RenewLocks: call}
	case opLookUp, opCancel, opRetry:
		call := &peerpb.QueueJobCall{
			Action:      jobActionOf(m.GetOp()),
			SourceShard: m.GetSourceShard(),
			Offset:      m.GetFrom(),
		}
		typed.Call = &peerpb.RunQueueOperationRequest_Job{Job: call}
	case opNoteCancelled:
		call := &peerpb.QueueNoteCancelledCall{Offset: m.GetFrom()}
		typed.Call = &peerpb.RunQueueOperationRequest_NoteCancelled{NoteCancelled: call}
	case opListJobs:
		call := &peerpb.QueueListJobsCall{
			From:  m.GetFrom(),
			Limit: m.GetLimit(),
			Key:   m.GetSearch().GetKey(),
			All:   m.GetSearch().GetAll(),
		}
		typed.Call = &peerpb.RunQueueOperationRequest_ListJobs{ListJobs: call}
	case opFetch:
		call := &peerpb.QueueFetchCall{Offset: m.GetFrom()}
		typed.Call = &peerpb.RunQueueOperationRequest_Fetch{Fetch: call}
	case opSearch:
		call := &peerpb.QueueSearchCall{From: m.GetFrom(), Search: m.GetSearch()}
		typed.Call = &peerpb.RunQueueOperationRequest_Search{Search: call}
	case opAppend:
		call := &peerpb.QueueAppendCall{Batch: m.GetBatch()}
		typed.Call = &peerpb.RunQueueOperationRequest_Append{Append: call}
	case opListLetters:
		call := &peerpb.QueueListLettersCall{
			From:  m.GetFrom(),
			Until: m.GetUntil(),
			Limit: m.GetLimit(),
		}
		typed.Call = &peerpb.RunQueueOperationRequest_ListLetters{ListLetters: call}
	case opRedrive, opDiscard:
		call := &peerpb.QueueResolveCall{
			Resolution: resolutionOf(m.GetOp()),
			Ids:        m.GetIds(),
			From:       m.GetFrom(),
			Until:      m.GetUntil(),
		}
		typed.Call = &peerpb.RunQueueOperationRequest_Resolve{Resolve: call}
	case opFindPurged:
		call := &peerpb.QueueFindPurgedCall{From: m.GetFrom()}
		typed.Call = &peerpb.RunQueueOperationRequest_FindPurged{FindPurged: call}
	case opErase:
		call := &peerpb.QueueEraseCall{From: m.GetFrom(), Until: m.GetUntil()}
		typed.Call = &peerpb.RunQueueOperationRequest_Erase{Erase: call}
	}
	return typed
}

func numberedQueueResponse(typed *peerpb.RunQueueOperationResponse) *peerpb.CallQueueShardResponse {
	m := &peerpb.CallQueueShardResponse{
		Missing:       typed.GetMissing(),
		ConsumerGroup: typed.GetConsumerGroup(),
		WrongWorker:   typed.GetWrongWorker(),
	}
	switch r := typed.GetResult().(type) {
	case *peerpb.RunQueueOperationResponse_Status:
		m.Status = r.Status.GetStatus()
		m.Settings = r.Status.GetSettings()
		m.Push = r.Status.GetPush()
		m.PausedByRestore = r.Status.GetPausedByRestore()
		m.Next = r.Status.GetNext()
	case *peerpb.RunQueueOperationResponse_Queues:
		m.Queues = r.Queues.GetNames()
	case *peerpb.RunQueueOperationResponse_SetPush:
		m.Push = r.SetPush.GetPush()
	case *peerpb.RunQueueOperationResponse_Wait:
		m.Ready = r.Wait.GetReady()
	case *peerpb.RunQueueOperationResponse_Take:
		m.Deliveries = r.Take.GetDeliveries()
	case *peerpb.RunQueueOperationResponse_Settle:
		m.Stale = r.Settle.GetStale()
		m.Streak = r.Settle.GetStreak()
	case *peerpb.RunQueueOperationResponse_ShareStreak:
		m.Streak = r.ShareStreak.GetStreak()
	case *peerpb.RunQueueOperationResponse_Permit:
		m.Count = r.Permit.GetCount()
		m.Wait = r.Permit.GetWait()
	case *peerpb.RunQueueOperationResponse_Lock:
		m.Keys = r.Lock.GetKeys()
	case *peerpb.RunQueueOperationResponse_Job:
		m.Job = r.Job.GetJob()
	case *peerpb.RunQueueOperationResponse_ListJobs:
		m.Jobs = r.ListJobs.GetJobs()
		m.Next = r.ListJobs.GetNext()
	case *peerpb.RunQueueOperationResponse_Fetch:
		m.Letters = listOfLetter(r.Fetch.GetFound())
	case *peerpb.RunQueueOperationResponse_Search:
		m.Letters = listOfLetter(r.Search.GetFound())
		m.Next = r.Search.GetNext()
	case *peerpb.RunQueueOperationResponse_ListLetters:
		m.Letters = r.ListLetters.GetLetters()
		m.Next = r.ListLetters.GetNext()
	case *peerpb.RunQueueOperationResponse_Resolve:
		m.Count = r.Resolve.GetCount()
		m.Next = r.Resolve.GetNext()
	case *peerpb.RunQueueOperationResponse_FindPurged:
		m.Count = r.FindPurged.GetEnd()
		m.Next = r.FindPurged.GetNext()
	case *peerpb.RunQueueOperationResponse_Erase:
		m.Next = r.Erase.GetNext()
	}
	return m
}

// typedQueueResponse needs the request's operation, which decides what the fields mean.
func typedQueueResponse(op uint32, m *peerpb.CallQueueShardResponse) *peerpb.RunQueueOperationResponse {
	typed := &peerpb.RunQueueOperationResponse{
		Missing:       m.GetMissing(),
		ConsumerGroup: m.GetConsumerGroup(),
		WrongWorker:   m.GetWrongWorker(),
	}
	switch op {
	case opStatus:
		result := &peerpb.QueueStatusResult{
			Status:          m.GetStatus(),
			Settings:        m.GetSettings(),
			Push:            m.GetPush(),
			PausedByRestore: m.GetPausedByRestore(),
			Next:            m.GetNext(),
		}
		typed.Result = &peerpb.RunQueueOperationResponse_Status{Status: result}
	case opQueues:
		result := &peerpb.QueueQueuesResult{Names: m.GetQueues()}
		typed.Result = &peerpb.RunQueueOperationResponse_Queues{Queues: result}
	case opSetPush:
		result := &peerpb.QueueSetPushResult{Push: m.GetPush()}
		typed.Result = &peerpb.RunQueueOperationResponse_SetPush{SetPush: result}
	case opWait:
		result := &peerpb.QueueWaitResult{Ready: m.GetReady()}
		typed.Result = &peerpb.RunQueueOperationResponse_Wait{Wait: result}
	case opTake:
		result := &peerpb.QueueTakeResult{Deliveries: m.GetDeliveries()}
		typed.Result = &peerpb.RunQueueOperationResponse_Take{Take: result}
	case opSettle:
		result := &peerpb.QueueSettleResult{Stale: m.GetStale(), Streak: m.GetStreak()}
		typed.Result = &peerpb.RunQueueOperationResponse_Settle{Settle: result}
	case opShareStreak:
		result := &peerpb.QueueShareStreakResult{Streak: m.GetStreak()}
		typed.Result = &peerpb.RunQueueOperationResponse_ShareStreak{ShareStreak: result}
	case opPermit:
		result := &peerpb.QueuePermitResult{Count: m.GetCount(), Wait: m.GetWait()}
		typed.Result = &peerpb.RunQueueOperationResponse_Permit{Permit: result}
	case opLock:
		result := &peerpb.QueueLockResult{Keys: m.GetKeys()}
		typed.Result = &peerpb.RunQueueOperationResponse_Lock{Lock: result}
	case opLookUp, opCancel, opRetry:
		result := &peerpb.QueueJobResult{Job: m.GetJob()}
		typed.Result = &peerpb.RunQueueOperationResponse_Job{Job: result}
	case opListJobs:
		result := &peerpb.QueueListJobsResult{Jobs: m.GetJobs(), Next: m.GetNext()}
		typed.Result = &peerpb.RunQueueOperationResponse_ListJobs{ListJobs: result}
	case opFetch:
		result := &peerpb.QueueFetchResult{Found: firstLetter(m)}
		typed.Result = &peerpb.RunQueueOperationResponse_Fetch{Fetch: result}
	case opSearch:
		result := &peerpb.QueueSearchResult{Found: firstLetter(m), Next: m.GetNext()}
		typed.Result = &peerpb.RunQueueOperationResponse_Search{Search: result}
	case opListLetters:
		result := &peerpb.QueueListLettersResult{Letters: m.GetLetters(), Next: m.GetNext()}
		typed.Result = &peerpb.RunQueueOperationResponse_ListLetters{ListLetters: result}
	case opRedrive, opDiscard:
		result := &peerpb.QueueResolveResult{Count: m.GetCount(), Next: m.GetNext()}
		typed.Result = &peerpb.RunQueueOperationResponse_Resolve{Resolve: result}
	case opFindPurged:
		result := &peerpb.QueueFindPurgedResult{End: m.GetCount(), Next: m.GetNext()}
		typed.Result = &peerpb.RunQueueOperationResponse_FindPurged{FindPurged: result}
	case opErase:
		result := &peerpb.QueueEraseResult{Next: m.GetNext()}
		typed.Result = &peerpb.RunQueueOperationResponse_Erase{Erase: result}
	}
	return typed
}

// Each action on a job, and each resolution of dead letters, has a number of its own.

func opOfJobAction(action peerpb.QueueJobAction) uint32 {
	switch action {
	case peerpb.QueueJobAction_QUEUE_JOB_ACTION_CANCEL:
		return opCancel
	case peerpb.QueueJobAction_QUEUE_JOB_ACTION_RETRY:
		return opRetry
	}
	return opLookUp
}

func jobActionOf(op uint32) peerpb.QueueJobAction {
	switch op {
	case opCancel:
		return peerpb.QueueJobAction_QUEUE_JOB_ACTION_CANCEL
	case opRetry:
		return peerpb.QueueJobAction_QUEUE_JOB_ACTION_RETRY
	}
	return peerpb.QueueJobAction_QUEUE_JOB_ACTION_LOOK_UP
}

func opOfResolution(resolution peerpb.QueueResolution) uint32 {
	if resolution == peerpb.QueueResolution_QUEUE_RESOLUTION_DISCARD {
		return opDiscard
	}
	return opRedrive
}

func resolutionOf(op uint32) peerpb.QueueResolution {
	if op == opDiscard {
		return peerpb.QueueResolution_QUEUE_RESOLUTION_DISCARD
	}
	return peerpb.QueueResolution_QUEUE_RESOLUTION_REDRIVE
}

// listOfLetter returns a record that may be absent as a list of at most one.
func listOfLetter(found *varvev1.DeadLetter) []*varvev1.DeadLetter {
	if found == nil {
		return nil
	}
	return []*varvev1.DeadLetter{found}
}

func firstLetter(m *peerpb.CallQueueShardResponse) *varvev1.DeadLetter {
	if len(m.GetLetters()) == 0 {
		return nil
	}
	return m.GetLetters()[0]
}
