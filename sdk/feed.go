package sdk

import (
	"context"
	"strconv"
	"strings"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// FeedOptions are the options of [Client.CreateFeed].
type FeedOptions struct {
	// Shards is the number of shards, which cannot change. The default is that of the namespace.
	Shards uint32
	// Settings may be nil. Without a retention age of its own, a feed keeps its records for 7 days, or for
	// its namespace's shorter time.
	Settings *StreamSettings
	// OmitValues leaves out the values and headers, so that a copy has only what [Record.Source] returns.
	OmitValues bool
	// RequestID is as in [CreateOptions].
	RequestID string
}

// CreateFeed creates a stream into which the brokers copy the new records of all streams of its namespace that
// match a pattern. A pattern is a name without the namespace, in which "*" matches any characters. This feed gets
// the records of app/chat/ada, and can be read, consumed and deleted like any stream:
//
//	feed, err := client.CreateFeed(ctx, "app/all-chats", []string{"chat/*"})
//
// The error is [ErrExists] if the name is taken. Only the first FeedOptions is used.
func (c *Client) CreateFeed(ctx context.Context, stream string, patterns []string, options ...FeedOptions) (*Stream, error) {
	var o FeedOptions
	if len(options) > 0 {
		o = options[0]
	}
	op, request := "create feed "+stream, &varvev1.CreateFeedRequest{
		Stream: fullName(stream), RequestId: CreateOptions{RequestID: o.RequestID}.id(), Shards: o.Shards, Settings: o.Settings,
		Feed: &varvev1.Feed{Patterns: patterns, OmitValues: o.OmitValues},
	}
	r, err := call(ctx, c, op, always, request, func(e *endpoint, ctx context.Context, r *varvev1.CreateFeedRequest) (*varvev1.CreateFeedResponse, error) {
		return e.feeds.CreateFeed(ctx, r)
	})
	return r.GetStream(), err
}

// SetFeedPatterns replaces all patterns of a feed. A stream that begins to match is copied from now on, as by a new
// feed. The copies of one that no longer matches stay. The error is [ErrUnconfirmed] if a pattern would be removed
// from a feed that is behind.
func (c *Client) SetFeedPatterns(ctx context.Context, stream string, patterns []string) (*Stream, error) {
	op := "change the patterns of feed " + stream
	request := &varvev1.SetFeedPatternsRequest{Stream: fullName(stream), Patterns: patterns, Confirm: isConfirmed(ctx)}
	r, err := call(ctx, c, op, always, request,
		func(e *endpoint, ctx context.Context, r *varvev1.SetFeedPatternsRequest) (*varvev1.SetFeedPatternsResponse, error) {
			return e.patterns.SetFeedPatterns(ctx, r)
		})
	return r.GetStream(), err
}

// SetFeedPaused pauses or resumes a feed. A paused feed copies nothing, and catches up when it is resumed.
func (c *Client) SetFeedPaused(ctx context.Context, stream string, paused bool) (*Stream, error) {
	op := "pause or resume feed " + stream
	r, err := call(ctx, c, op, always, &varvev1.SetFeedPatternsRequest{Stream: fullName(stream), Paused: &paused},
		func(e *endpoint, ctx context.Context, r *varvev1.SetFeedPatternsRequest) (*varvev1.SetFeedPatternsResponse, error) {
			return e.patterns.SetFeedPatterns(ctx, r)
		})
	return r.GetStream(), err
}

// DescribeFeed returns how far a feed is behind its sources, and what it has missed. It wakes no shard.
func (c *Client) DescribeFeed(ctx context.Context, stream string) (*varvev1.DescribeFeedResponse, error) {
	op := "describe feed " + stream
	r, err := call(ctx, c, op, readOnly, &varvev1.DescribeFeedRequest{Stream: fullName(stream)},
		func(e *endpoint, ctx context.Context, r *varvev1.DescribeFeedRequest) (*varvev1.DescribeFeedResponse, error) {
			return e.feeds.DescribeFeed(ctx, r)
		})
	return r, err
}

// Feeds returns, after [Client.PurgeStream], the feeds that may hold copies of the stream's records. No reader
// gets those any more, and they are erased by [Deleted.CopiesGoneTime].
func (d Deleted) Feeds() []string { return strings.Fields(d.feeds) }

// FeedSource describes the original of a record in a feed.
type FeedSource struct {
	Stream   string // "namespace/name".
	Position        // Its AppendTime is zero.
	Key      []byte // The original key, or nil.
	// Omitted says that the copy lacks the value and the headers, because of its size or [FeedOptions.OmitValues].
	Omitted bool
	// Recovered says that an undelete has brought the original back. Queues skip such copies.
	Recovered bool
}

// Source returns where a feed has copied the record from, or false if it lacks the headers of a copy. Trust the
// result only for a record that was read from a feed: in any other stream, a producer can set those headers.
func (r *Record) Source() (FeedSource, bool) {
	header := func(name string) []byte {
		for _, h := range r.Headers {
			if h.Key == "varve-source-"+name {
				return h.Value
			}
		}
		return nil
	}
	valid := len(r.Key) > 0
	number := func(name string, bits int) uint64 {
		n, err := strconv.ParseUint(string(header(name)), 10, bits)
		valid = valid && err == nil
		return n
	}
	at := Position{Shard: uint32(number("shard", 32)), Offset: number("offset", 64), Incarnation: number("incarnation", 64), Lineage: number("lineage", 64)}
	if !valid {
		return FeedSource{}, false
	}
	return FeedSource{Stream: string(r.Key), Position: at, Key: header("key"), Omitted: header("omitted") != nil, Recovered: header("recovered") != nil}, true
}
