package sdk

import "context"

type confirmedKey struct{}

// Confirmed returns a context whose calls go ahead where they would otherwise fail with [ErrUnconfirmed]. Use it for
// the one call whose loss you accept:
//
//	_, err := client.Trim(sdk.Confirmed(ctx), shard, offset)
func Confirmed(ctx context.Context) context.Context {
	return context.WithValue(ctx, confirmedKey{}, true)
}

func isConfirmed(ctx context.Context) bool { return ctx.Value(confirmedKey{}) != nil }
