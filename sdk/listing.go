package sdk

import (
	"context"
	"iter"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

type (
	// FolderEntry is a stream or a folder. The name of a folder ends in a slash, and its Stream is nil.
	FolderEntry = varvev1.FolderEntry
	// FolderStatsEntry is a stream with its figures, or a folder, whose Stats is nil.
	FolderStatsEntry = varvev1.FolderStatsEntry
)

// listingPage is the largest page that a server returns.
const listingPage = 1000

// ListFolder yields the streams and the folders directly under a prefix, such as "app/users/". The prefix begins with
// the namespace, and one without a slash lists namespaces as folders. The cost does not depend on what the folders
// contain. After an error it ends.
func (c *Client) ListFolder(ctx context.Context, prefix string) iter.Seq2[*FolderEntry, error] {
	const op = "list a folder"
	return pages(func(token string) ([]*FolderEntry, string, error) {
		r, err := call(ctx, c, op, readOnly, &varvev1.ListFolderRequest{Prefix: prefix, PageSize: listingPage, PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.ListFolderRequest) (*varvev1.ListFolderResponse, error) {
				return e.prefixes.ListFolder(ctx, r)
			})
		return r.GetEntries(), r.GetNextPageToken(), err
	})
}

// ListFolderStats is [Client.ListFolder] with the figures of the streams. It wakes no shard.
func (c *Client) ListFolderStats(ctx context.Context, prefix string) iter.Seq2[*FolderStatsEntry, error] {
	const op = "list a folder"
	return pages(func(token string) ([]*FolderStatsEntry, string, error) {
		r, err := call(ctx, c, op, readOnly, &varvev1.ListFolderStatsRequest{Prefix: prefix, PageSize: statsPage, PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.ListFolderStatsRequest) (*varvev1.ListFolderStatsResponse, error) {
				return e.listings.ListFolderStats(ctx, r)
			})
		return r.GetEntries(), r.GetNextPageToken(), err
	})
}

// QueueStreams yields the names of the streams in a namespace for which [Client.Queues] is worth calling: those that
// begin with prefix, have a queue, and may be consumed. It may include others. It wakes no shard.
// After an error it ends.
func (c *Client) QueueStreams(ctx context.Context, namespace, prefix string) iter.Seq2[string, error] {
	return pages(func(token string) ([]string, string, error) {
		r, err := call(ctx, c, "list the streams with queues", readOnly,
			&varvev1.ListQueueStreamsRequest{Namespace: namespace, Prefix: prefix, PageSize: listingPage, PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.ListQueueStreamsRequest) (*varvev1.ListQueueStreamsResponse, error) {
				return e.listings.ListQueueStreams(ctx, r)
			})
		return r.GetStreams(), r.GetNextPageToken(), err
	})
}
