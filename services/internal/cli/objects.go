package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

// openGate opens the bucket behind a closed gate.
func (n *node) openGate(ctx context.Context) error {
	b, err := openBucket(ctx, n.cfg)
	if errors.Is(err, unix.EROFS) || errors.Is(err, unix.EMFILE) {
		return withAdvice(err)
	}
	if err != nil {
		return err
	}
	n.gate = &gate{Bucket: meter(b, n.registry)}
	n.signer, _ = b.(bucket.Presigner)
	if c, ok := b.(bucket.Clock); ok {
		n.storeTime = c.Time
	}
	return nil
}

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
		return s3.Open(ctx, address, s3.Options{})
	default:
		return nil, &run.UsageError{Err: fmt.Errorf("--objects %q: the scheme is dir or s3", address)}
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

// readBucket is openBucket for a command that only reads. It creates no directory.
func readBucket(ctx context.Context, cfg *run.Config) (bucket.Bucket, error) {
	if at, err := bucketLocation(cfg); err == nil && at.Scheme == "dir" {
		return dir.OpenReadOnly(at.Path)
	}
	return openBucket(ctx, cfg)
}

func (n *node) storeEvents() tiering.Events {
	if n.alarms == nil {
		n.alarms = prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_store_alarms_total", Help: "Objects found damaged or missing, and claims on the bucket's prefix found missing or lost.",
		})
		n.registry.MustRegister(n.alarms)
	}
	return tiering.Events{
		UploadRetry: func(key string, err error, wait time.Duration) {
			n.logger.Warn("an upload failed; trying again", "object", key, "error", err, "in", wait)
		},
		UploadGivenUp: func(key string, err error) { n.logger.Warn("an upload was given up", "object", key, "error", err) },
		Damaged: func(key string, err error) {
			n.alarms.Inc()
			n.logger.Error("alarm: an object of the bucket is damaged or missing", "object", key, "error", err)
		},
		ClaimLost: func(err error) {
			n.alarms.Inc()
			n.claimError.Store(&err)
			n.gate.open.Store(false)
			n.logger.Error("alarm: this cluster no longer owns the bucket's prefix; nothing is archived or deleted any more", "error", err)
		},
		UnknownKey: func(key string) {
			n.logger.Warn("the bucket holds a key that belongs to nothing known; it is left alone", "object", key)
		},
		DeleteFailed: func(key string, err error) {
			n.logger.Debug("an object could not be deleted; trying again", "object", key, "error", err)
		},
	}
}
