package queueapi

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// FoundPush is a push that [Service.FindPushes] has found.
type FoundPush struct {
	Stream         meta.StreamName
	Group, Creator string
}

// FindPushes returns the pushes on the selected streams of a namespace. It wakes no shard. With an error, it still
// returns those that it has found.
func (c Service) FindPushes(ctx context.Context, namespace string, selected func(meta.StreamName) bool) (found []FoundPush, failure error) {
	request := ListStreamsRequest{Namespace: namespace}
	for {
		streams, next, err := c.listing.Streams(ctx, c.core.BrokerCaller(), request)
		if errors.Is(err, meta.ErrNotFound) {
			return found, failure
		}
		if err != nil {
			return found, err
		}
		streams = slices.DeleteFunc(streams, func(n meta.StreamName) bool { return !selected(n) })
		failures := make([]error, len(streams))
		lists, _ := api.InParallel(len(streams), func(i int) (pushes []FoundPush, _ error) { // One stream must not hide the others.
			pushes, failures[i] = c.pushesOf(ctx, streams[i])
			return pushes, nil
		})
		found = append(found, slices.Concat(lists...)...)
		failure = errors.Join(failure, errors.Join(slices.DeleteFunc(failures, api.IsGone)...))
		if next == "" {
			return found, failure
		}
		request.PageToken = next
	}
}

func (c *state) pushesOf(ctx context.Context, stream meta.StreamName) (found []FoundPush, _ error) {
	row, err := c.catalog.Stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	groups, err := c.opts.ListQueues(ctx, stream, row.Incarnation)
	if err != nil {
		return nil, err
	}
	for _, group := range groups {
		held, _, err := c.queues.Push(ctx, queue.Ref{Stream: stream, Incarnation: row.Incarnation, Shards: row.Shards, Group: group})
		if api.IsGone(err) {
			continue
		}
		if err != nil {
			return found, err
		}
		if held.URL != "" {
			found = append(found, FoundPush{Stream: stream, Group: group, Creator: held.Creator})
		}
	}
	return found, nil
}
