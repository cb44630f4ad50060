package sdk

import (
	"context"
	"slices"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// DeleteStreamsOptions are the options of [Client.DeleteStreams].
type DeleteStreamsOptions struct {
	// Purge purges the streams as [Client.PurgeStream] does, and also the names that are deleted already.
	Purge bool
	// DryRun only returns what the call would delete.
	DryRun bool
	// Progress, unless it is nil, gets the streams of each page when that is done.
	Progress func([]*varvev1.DeletedStream)
}

// DeleteStreams deletes all streams whose names begin with a prefix, such as "app/users/ada/". The prefix has a
// namespace and at least one more character, and ends in "/" or in a "*" that stands for any characters.
// It needs the verb "manage" on every name with the prefix.
//
// With an error, the result has the pages that were finished, and more streams may be deleted. Repeat the call then.
func (c *Client) DeleteStreams(ctx context.Context, prefix string, o DeleteStreamsOptions) (*varvev1.DeleteStreamsResponse, error) {
	op, request := "delete the streams with the prefix "+prefix, &varvev1.DeleteStreamsRequest{Prefix: prefix, Purge: o.Purge, DryRun: o.DryRun}
	all := &varvev1.DeleteStreamsResponse{Safe: true}
	for {
		page, err := call(ctx, c, op, always, request, func(e *endpoint, ctx context.Context, r *varvev1.DeleteStreamsRequest) (*varvev1.DeleteStreamsResponse, error) {
			return e.prefixes.DeleteStreams(ctx, r)
		})
		if err != nil {
			return all, err
		}
		addDeleted(all, page)
		if o.Progress != nil {
			o.Progress(page.GetStreams())
		}
		if request.PageToken = page.GetNextPageToken(); request.GetPageToken() == "" {
			return all, nil
		}
	}
}

func addDeleted(all, page *varvev1.DeleteStreamsResponse) {
	all.Streams = append(all.Streams, page.GetStreams()...)
	all.Safe = all.GetSafe() && page.GetSafe()
	all.OldVersionsKept = all.GetOldVersionsKept() || page.GetOldVersionsKept()
	all.DeadLettersPending = all.GetDeadLettersPending() || page.GetDeadLettersPending()
	all.UndeletedCopies = slices.Compact(slices.Sorted(slices.Values(append(all.UndeletedCopies, page.GetUndeletedCopies()...))))
	if len(page.GetFeeds()) == 0 {
		return
	}
	earlier, gone := all.GetCopiesGoneTime(), page.GetCopiesGoneTime()
	if len(all.GetFeeds()) == 0 || gone == nil || earlier != nil && gone.AsTime().After(earlier.AsTime()) {
		all.CopiesGoneTime = gone // It stays absent if that of any page is.
	}
	all.Feeds = slices.Compact(slices.Sorted(slices.Values(append(all.Feeds, page.GetFeeds()...))))
}
