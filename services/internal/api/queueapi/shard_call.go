package queueapi

import (
	"cmp"
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file admits the calls that other brokers make on the shards of queues.

// The types of package queue that a protocol needs to carry those calls.
type (
	QueueCall       = queue.Call
	QueueReply      = queue.Reply[any]
	QueueRequest    = queue.Request
	QueueName       = queue.Ref
	QueueSearch     = queue.Search
	QueueSettlement = queue.Settlement
	QueueReceipt    = queue.Receipt
	QueueRefusal    = queue.Refusal
	QueueResolution = queue.Resolution
	QueuePush       = entry.QueuePush
	QueueKeyLocks   = entry.KeyLocks
)

// The requests of a [QueueCall].
type (
	ShardStatusRequest        = queue.StatusRequest
	ShardQueuesRequest        = queue.QueuesRequest
	ShardCreateRequest        = queue.CreateRequest
	ShardConfigureRequest     = queue.ConfigureRequest
	ShardSetPushRequest       = queue.SetPushRequest
	ShardForgetRequest        = queue.ForgetRequest
	ShardArchiveRequest       = queue.ArchiveRequest
	ShardWaitRequest          = queue.WaitRequest
	ShardTakeRequest          = queue.TakeRequest
	ShardSettleRequest        = queue.SettleRequest
	ShardShareStreakRequest   = queue.ShareStreakRequest
	ShardPermitRequest        = queue.PermitRequest
	ShardLockRequest          = queue.LockRequest
	ShardRenewLocksRequest    = queue.RenewLocksRequest
	ShardJobRequest           = queue.JobRequest
	ShardNoteCancelledRequest = queue.NoteCancelledRequest
	ShardListJobsRequest      = queue.ListJobsRequest
	ShardFetchRequest         = queue.FetchRequest
	ShardSearchRequest        = queue.SearchRequest
	ShardAppendRequest        = queue.AppendRequest
	ShardListLettersRequest   = queue.ListLettersRequest
	ShardResolveRequest       = queue.ResolveRequest
	ShardFindPurgedRequest    = queue.FindPurgedRequest
	ShardEraseRequest         = queue.EraseRequest
)

// The results of a [QueueReply] that have a type of their own.
type (
	ShardStatusResult      = queue.StatusResult
	ShardSettleResult      = queue.SettleResult
	ShardPermitResult      = queue.PermitResult
	ShardListJobsResult    = queue.ListJobsResult
	ShardSearchResult      = queue.SearchResult
	ShardListLettersResult = queue.ListLettersResult
	ShardResolveResult     = queue.ResolveResult
	ShardFindPurgedResult  = queue.FindPurgedResult
)

// CallShard runs another broker's call on a shard that this broker leads.
func (s Queues) CallShard(ctx context.Context, by api.Caller, c QueueCall) (reply QueueReply, err error) {
	defer s.core.Complete(ctx, &err)
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return reply, err
	}
	if needsInternalShard(c.Request) && !c.Shard.Stream.Internal() {
		return reply, meta.Invalidf("a %T is not valid for a shard of stream %s", c.Request, c.Shard.Stream)
	}
	if err := cmp.Or(meta.ValidateGroup(c.Queue.Group), validateShardRequest(c.Request)); err != nil {
		return reply, err
	}
	if readsPage(c.Request) {
		// The callers hold their own brokers' memory for queues, so two brokers would wait for each other there.
		reserved, err := budget.Reserve(ctx, budget.Local, queue.ResponseMemory)
		if err != nil {
			return reply, err
		}
		defer reserved.Keep(0) // The protocol charges the reply when it sends it.
	}
	return s.queues.Serve(ctx, c)
}

// needsInternalShard reports whether a request is only for the shards of a queue's internal stream.
func needsInternalShard(request queue.Request) bool {
	switch request.(type) {
	case queue.AppendRequest, queue.ListLettersRequest, queue.ResolveRequest:
		return true
	case queue.RenewLocksRequest, queue.FindPurgedRequest, queue.EraseRequest:
		return true
	}
	return false
}

// readsPage reports whether a request reads a page of records without reserving memory for it.
func readsPage(request queue.Request) bool {
	switch request.(type) {
	case queue.TakeRequest, queue.ListLettersRequest, queue.FetchRequest, queue.FindPurgedRequest:
		return true
	}
	return false
}

// validateShardRequest applies the limits of clients' requests to that of a broker.
func validateShardRequest(request queue.Request) error {
	switch r := request.(type) {
	case nil:
		return meta.Invalidf("the queue operation is not known to this broker: upgrade it")
	case queue.CreateRequest:
		return r.Settings.Validate()
	case queue.ConfigureRequest:
		return r.Settings.Validate()
	case queue.TakeRequest:
		return validateCount("records", r.Limit)
	case queue.PermitRequest:
		return validateCount("permits", r.Limit)
	case queue.ListJobsRequest:
		return validateCount("jobs", r.Limit)
	case queue.ListLettersRequest:
		return validateCount("dead letters", r.Limit)
	case queue.SettleRequest:
		return validateSettlement(r.Settlement.Action, r.Settlement.Duration, r.Settlement.Reason)
	case queue.JobRequest:
		if r.Action < queue.LookUpJob || r.Action > queue.RetryJob {
			return meta.Invalidf("action %d is not valid for a job", r.Action)
		}
	case queue.ResolveRequest:
		if r.Resolution != queue.Redrive && r.Resolution != queue.Discard {
			return meta.Invalidf("resolution %d is not valid for dead letters", r.Resolution)
		}
	}
	return nil
}
