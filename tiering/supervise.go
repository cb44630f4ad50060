package tiering

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
)

type progressKey struct{}

// Supervised returns a context for a caller that schedules its own retries. Under it, an
// upload or a load of a manifest makes one call to the bucket and returns its error.
// The store increments progress whenever such a call advances, so the caller can tell a
// slow upload from one that hangs.
func Supervised(ctx context.Context, progress *atomic.Uint64) context.Context {
	return context.WithValue(ctx, progressKey{}, progress)
}

// WithStallTimeout is [context.WithTimeout] for work with a store whose amount is not known. The time begins again
// whenever a request to the bucket succeeds, and does not end a transfer that is making progress.
func WithStallTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return stall.WithTimeout(ctx, timeout)
}

// progressOf returns the counter that was given to [Supervised], or nil.
func progressOf(ctx context.Context) *atomic.Uint64 {
	progress, _ := ctx.Value(progressKey{}).(*atomic.Uint64)
	return progress
}

// ProbeKey is the key that [Store.ProbeWrites] writes and deletes. It belongs to no stream, and
// neither do the keys that begin with it.
const ProbeKey = streamFolder + FolderProbe

// FolderProbe is the name of an object that tests whether a folder can be written. A kill may leave one behind, so
// whatever lists a folder ignores it.
const FolderProbe = "~probe"

// ProbeWrites checks that the bucket accepts a new object beside the folders of the
// streams. That tells an outage of the bucket from a refusal of single streams.
func (s *Store) ProbeWrites(ctx context.Context) error {
	if _, err := s.bucket.Put(ctx, ProbeKey, bucket.Bytes([]byte("probe\n")), bucket.PutOptions{}); err != nil {
		return err
	}
	_ = s.bucket.Delete(ctx, []string{ProbeKey}) // The next probe replaces an object that is left.
	return nil
}
