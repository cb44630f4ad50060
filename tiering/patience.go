package tiering

import (
	"context"
	"time"

	"github.com/varve-io/varve/tiering/internal/stall"
)

// WithPatience returns a context that ends when the store's requests under it have made no progress for so long.
// A download that is under way keeps its own timeout, so a slow bucket is not taken for an unreachable one.
func WithPatience(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	return stall.WithTimeout(ctx, patience)
}
