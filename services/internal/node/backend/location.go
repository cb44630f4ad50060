package backend

import (
	"context"
	"fmt"
	"net/url"

	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// openBucket opens the configured bucket, and creates its directory if it is one.
func openBucket(ctx context.Context, cfg *run.Config) (bucket.Bucket, error) {
	address, err := cfg.ObjectsOrDefault()
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, &run.UsageError{Err: fmt.Errorf("--objects %q: %w", address, err)}
	}
	switch u.Scheme {
	case "dir":
		return dir.Open(ctx, address)
	case "s3":
		return s3.Open(ctx, address, s3.Options{VerifyIfAbsent: true})
	default:
		return nil, &run.UsageError{Err: fmt.Errorf("--objects %q: the URL must begin with dir:// or s3://", address)}
	}
}

// bucketLocation parses the URL of the configured bucket.
func bucketLocation(cfg *run.Config) (bucket.Location, error) {
	address, err := cfg.ObjectsOrDefault()
	if err != nil {
		return bucket.Location{}, err
	}
	return bucket.ParseLocation(address)
}

// ReadBucket opens the configured bucket for a command that only reads. It creates no directory.
func ReadBucket(ctx context.Context, cfg *run.Config) (bucket.Bucket, error) {
	if at, err := bucketLocation(cfg); err == nil && at.Scheme == "dir" {
		return dir.OpenReadOnly(at.Path)
	}
	return openBucket(ctx, cfg)
}
