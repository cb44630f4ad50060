package feature_test

import (
	"context"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// A stream that no longer exists looks erased, so its purge must not depend on a caller who has given up.
func TestAPurgeThatItsCallerAbandonsInAnOutageStillHidesTheCopies(t *testing.T) {
	for name, purge := range map[string]func(context.Context, *sdk.Client) error{
		"name": func(ctx context.Context, c *sdk.Client) error { return errorOf(c.PurgeStream(ctx, "n/chat/ada/1", 0)) },
		"prefix": func(ctx context.Context, c *sdk.Client) error {
			return errorOf(c.DeleteStreams(ctx, "n/chat/ada/", sdk.DeleteStreamsOptions{Purge: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFeed(t, func(t *testing.T, w *feedWorld) {
				w.source("ada/1", "private")
				w.awaitCopies(1)
				w.source("bob", "other")
				w.awaitCopies(2)
				end := w.BucketOutage()
				defer end()
				ctx, cancel := context.WithTimeout(w.Context(), 3*time.Second)
				defer cancel()
				if err := purge(ctx, w.Any().SDK()); err == nil {
					t.Fatal("the purge succeeds without the bucket, want an error")
				}
				w.wantCopiesNow("other")
			})
		})
	}
}
