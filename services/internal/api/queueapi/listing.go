package queueapi

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/security/access"
)

// maxSearched is the number of streams without a queue after which a page ends, while the index is incomplete.
const maxSearched = 20_000

// Listing holds the operation that finds the streams with queues.
type Listing struct {
	core  *api.Core
	index catalog.QueueIndex
	build chan struct{} // It wakes the job that completes the index.
}

func newListing(core *api.Core) Listing {
	return Listing{core: core, index: core.Catalog.QueueIndex(), build: make(chan struct{}, 1)}
}

// ListStreamsRequest selects one page of the streams of a namespace that have a queue.
type ListStreamsRequest struct {
	Namespace string
	api.ListRequest
}

// Streams returns one page of the streams that have a queue and that the caller may consume, and the token of the next
// page, which is empty at the end. It reads only the catalog. It may include a stream that has no queue, and a page
// may be empty although more follow.
func (l Listing) Streams(ctx context.Context, by api.Caller, r ListStreamsRequest) (streams []meta.StreamName, next string, _ error) {
	if err := l.core.AuthorizeNamespace(ctx, by, access.Describe, r.Namespace); err != nil {
		return nil, "", err
	}
	size, err := r.Validate()
	if err != nil {
		return nil, "", err
	}
	if _, err := l.core.Catalog.Namespace(ctx, r.Namespace); err != nil {
		return nil, "", err
	}
	ranges, err := api.VisibleRanges(ctx, l.core, by, catalog.NameRange{Namespace: r.Namespace, Prefix: r.Prefix})
	if err != nil {
		return nil, "", err
	}
	find, err := l.finder(ctx)
	if err != nil {
		return nil, "", err
	}
	searched := 0
	for _, visible := range ranges {
		for candidate, err := range find(ctx, visible, r.PageToken) {
			if err != nil {
				return nil, "", err
			}
			if !candidate.HasQueue {
				searched++
				if searched == maxSearched {
					return streams, candidate.Name, nil
				}
				continue
			}
			err := l.core.Authorize(ctx, by, access.Action{Verb: access.Consume, Namespace: r.Namespace, Stream: candidate.Name})
			if errors.Is(err, meta.ErrDenied) {
				continue
			}
			if err != nil {
				return nil, "", err
			}
			if len(streams) == size {
				return streams, streams[size-1].Name, nil
			}
			streams = append(streams, meta.StreamName{Namespace: r.Namespace, Name: candidate.Name})
		}
	}
	return streams, "", nil
}

// finder yields the streams of a range that follow a name.
type finder func(ctx context.Context, r catalog.NameRange, after string) iter.Seq2[catalog.QueueCandidate, error]

// finder returns the index if it is complete. Otherwise it has the index built, and returns a search.
func (l Listing) finder(ctx context.Context) (finder, error) {
	complete, err := l.index.Complete(ctx)
	if err != nil {
		return nil, err
	}
	if complete {
		return l.index.Indexed, nil
	}
	job.Notify(l.build)
	return l.index.Search, nil
}

// run completes the index whenever a list has found it incomplete, until ctx ends.
func (l Listing) run(ctx context.Context) error {
	pass := func(ctx context.Context) error {
		err := l.index.Build(ctx)
		if errors.Is(err, meta.ErrConflict) {
			return job.ErrAgain
		}
		return err
	}
	retry := job.Backoff{First: time.Second, Max: time.Minute}
	return job.Periodic{Name: job.QueueIndex, Pass: pass, Delay: job.UntilWoken, Wake: l.build, Retry: retry, Patience: time.Hour}.Run(ctx)
}

// prune takes a stream out of the index after its last queue. After a failure, lists only ask that stream in vain.
func (l Listing) prune(ctx context.Context, stream meta.StreamName) {
	if err := l.index.Prune(ctx, stream); err != nil {
		l.core.Logger.Debug("removing a stream from the index of queues failed", "stream", stream, "error", err)
	}
}
