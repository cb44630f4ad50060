package queue

import (
	"context"
	"fmt"
	"sync"

	"github.com/varve-io/varve/meta"
)

// Call is a request to the leader of one shard of a queue.
type Call struct {
	Queue   Ref
	Shard   meta.ShardID // A shard of the source stream, or of the queue's internal stream.
	Request Request
}

// Request is one of the types in request.go.
type Request interface{ isRequest() }

// RequestFor is a [Request] whose result has the type R.
type RequestFor[R any] interface {
	Request
	typed(result any) (R, bool)
}

// returns is embedded in each request, and declares the type of its result.
type returns[R any] struct{}

func (returns[R]) isRequest() {}

// typed reports whether a result has the declared type. An absent result becomes the zero value.
func (returns[R]) typed(result any) (R, bool) {
	r, ok := result.(R)
	return r, ok || result == nil
}

// NoResult is the result of a request that only succeeds or fails.
type NoResult struct{}

// Refusal says why a shard has changed nothing, although the call has not failed. These are no
// errors, because most callers go on: they create the queue, or ask another shard.
type Refusal struct {
	// Missing says that the shard does not have the queue.
	Missing bool
	// ConsumerGroup says that the group exists in the shard, but is not a queue.
	ConsumerGroup bool
	// WrongWorker says that the queue has a push and the caller is a worker, or the reverse.
	WrongWorker bool
}

// Reply is the answer to a [Call]. Code that passes on all kinds of calls uses Reply[any], whose
// Result is either nil or of the type that the request declares.
type Reply[R any] struct {
	Refusal
	Result R
}

// Sender delivers a call, as [Host.Route] and [Service.Serve] do.
type Sender func(context.Context, Call) (Reply[any], error)

// Ask sends a request to one shard of a queue, and returns the reply with the type of its result.
func Ask[R any](ctx context.Context, send Sender, q Ref, id meta.ShardID, request RequestFor[R]) (Reply[R], error) {
	reply, err := send(ctx, Call{Queue: q, Shard: id, Request: request})
	result, ok := request.typed(reply.Result)
	if !ok {
		return Reply[R]{}, fmt.Errorf("%s: shard %s has answered a %T with a %T", q, id, request, reply.Result)
	}
	return Reply[R]{reply.Refusal, result}, err
}

// result is the outcome of a call on one shard.
type result[R any] struct {
	Reply[R]
	err error
}

// callAll sends a request to the leaders of several shards at once. Each call has its own time limit.
func callAll[R any](ctx context.Context, host Host, q Ref, shards []meta.ShardID, request RequestFor[R]) []result[R] {
	results := make([]result[R], len(shards))
	var calls sync.WaitGroup
	for i, id := range shards {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 2*shardTimeout)
			defer cancel()
			results[i].Reply, results[i].err = Ask(ctx, host.Route, q, id, request)
		})
	}
	calls.Wait()
	return results
}

func firstError[R any](results []result[R]) error {
	for i := range results {
		if err := results[i].err; err != nil {
			return err
		}
	}
	return nil
}

// statuses returns the status of a queue in the given shards, without reading their backlogs.
func (s *Service) statuses(ctx context.Context, q Ref, shards ...meta.ShardID) []result[StatusResult] {
	return callAll(ctx, s.host, q, shards, StatusRequest{})
}
