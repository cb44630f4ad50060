package sdk

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

type (
	// StreamStats is a stream with its number of records, its size and the time of its last
	// append. A figure that the server could not determine is nil, and UnknownReason says why.
	StreamStats = varvev1.StreamStats
	// Rates are the append rates of streams and brokers during one period.
	Rates = varvev1.MeasureRatesResponse
)

// StreamStats returns the figures of a stream and of each of its shards. It wakes no shard.
func (c *Client) StreamStats(ctx context.Context, stream string) (*StreamStats, error) {
	r, err := call(ctx, c, "describe "+stream, readOnly, &varvev1.GetStreamStatsRequest{Stream: stream},
		func(e *endpoint, ctx context.Context, r *varvev1.GetStreamStatsRequest) (*varvev1.GetStreamStatsResponse, error) {
			return e.stats.GetStreamStats(ctx, r)
		})
	return r.GetStats(), err
}

// ListStreamStats yields, with their figures, the streams of a namespace whose names begin with
// prefix. An empty namespace means all namespaces, and prefix is then compared with
// "namespace/name". It wakes no shard. After an error it ends.
func (c *Client) ListStreamStats(ctx context.Context, namespace, prefix string) iter.Seq2[*StreamStats, error] {
	return pages(func(token string) ([]*StreamStats, string, error) {
		r, err := call(ctx, c, "list streams", readOnly,
			&varvev1.ListStreamStatsRequest{Namespace: namespace, Prefix: prefix, PageSize: statsPage, PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.ListStreamStatsRequest) (*varvev1.ListStreamStatsResponse, error) {
				return e.stats.ListStreamStats(ctx, r)
			})
		return r.GetStreams(), r.GetNextPageToken(), err
	})
}

// statsPage is small enough for the server to read a manifest for each stream of a page in time.
const statsPage = 200

// MeasureRates measures the append rates of the cluster for a period of 100 ms to 1 minute. It
// returns all brokers and the limit busiest streams, up to 1000; 0 means 100.
func (c *Client) MeasureRates(ctx context.Context, period time.Duration, limit uint32) (*Rates, error) {
	return call(ctx, c, "measure rates", readOnly, &varvev1.MeasureRatesRequest{Period: durationpb.New(period), Limit: limit},
		func(e *endpoint, ctx context.Context, r *varvev1.MeasureRatesRequest) (*Rates, error) {
			return e.stats.MeasureRates(ctx, r)
		})
}
