package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// CloseOptions restrict [Client.CloseStream].
type CloseOptions struct {
	// Incarnation, unless 0, is the only one that is meant.
	Incarnation uint64
	// FenceToken, unless nil, must be that of every shard. A strict fence requires it.
	FenceToken *string
}

// CloseStream closes every shard of a stream for good. The records stay. Later appends fail with
// [ErrStreamClosed], and a [Client.Read] that follows the stream ends after the last record.
//
// After an error some shards may be closed. The call can be repeated.
func (c *Client) CloseStream(ctx context.Context, stream string, options ...CloseOptions) (*Stream, error) {
	var o CloseOptions
	if len(options) > 0 {
		o = options[0]
	}
	if o.Incarnation == 0 { // A retry must not close a later stream of the same name.
		st, err := c.GetStream(ctx, stream)
		if err != nil {
			return nil, err
		}
		o.Incarnation = st.GetIncarnation()
	}
	r, err := call(ctx, c, "close "+stream, always, &varvev1.CloseStreamRequest{Stream: fullName(stream), Incarnation: &o.Incarnation, FenceToken: o.FenceToken},
		func(e *endpoint, ctx context.Context, r *varvev1.CloseStreamRequest) (*varvev1.CloseStreamResponse, error) {
			return e.closing.CloseStream(ctx, r)
		})
	return r.GetStream(), err
}
