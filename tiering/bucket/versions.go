package bucket

import "context"

// Versioned is a bucket whose store can keep deleted objects as old versions.
type Versioned interface {
	// KeepsOldVersions reports whether a deleted object may stay in the bucket as an old
	// version. That is also so if versioning was enabled once and is suspended now.
	//
	// Errors: ErrDenied, ErrUnavailable.
	KeepsOldVersions(ctx context.Context) (bool, error)
}
