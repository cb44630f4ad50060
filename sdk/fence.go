package sdk

import (
	"context"
	"fmt"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// FenceStream is [Client.Fence] for every shard of a stream. Shards that are added later get the same fence. After an
// error, some shards may be fenced.
func (c *Client) FenceStream(ctx context.Context, stream, token string, strict bool) error {
	op := "fence " + stream
	request := &varvev1.FenceRequest{Stream: fullName(stream), Token: token, Strict: strict, AllShards: true}
	r, err := call(ctx, c, op, certain, request,
		func(e *endpoint, ctx context.Context, r *varvev1.FenceRequest) (*varvev1.FenceResponse, error) {
			return e.streams.Fence(ctx, r)
		})
	if err != nil {
		return err
	}
	if r.GetFencedShards() == 0 {
		return &Error{Op: op, Err: fmt.Errorf("%w: the broker has fenced only shard 0: upgrade every broker, or fence each shard", ErrInvalid)}
	}
	return nil
}
