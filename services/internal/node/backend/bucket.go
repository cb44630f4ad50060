package backend

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// Bucket is the cluster's bucket, with what this process knows about its claim. It is safe for
// concurrent use.
type Bucket struct {
	// Presigner, Versioned and Time are optional abilities of the object store. A directory has none.
	Presigner bucket.Presigner
	Versioned bucket.Versioned
	Time      func(context.Context) (time.Time, error)

	gate     *gate
	meter    *metered
	claimErr atomic.Pointer[error] // why the gate was last found or left closed
	alarms   prometheus.Counter
	logger   *slog.Logger
}

func newBucket(raw bucket.Bucket, logger *slog.Logger, registry prometheus.Registerer) *Bucket {
	m := meter(raw, registry)
	b := &Bucket{gate: &gate{Bucket: m}, meter: m, logger: logger}
	b.Presigner, _ = raw.(bucket.Presigner)
	b.Versioned, _ = b.Presigner.(bucket.Versioned)
	if c, ok := raw.(bucket.Clock); ok {
		b.Time = c.Time
	}
	b.alarms = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_store_alarms_total", Help: "Number of times that an object was corrupt or missing, or that this cluster's claim on the bucket was missing or lost.",
	})
	registry.MustRegister(b.alarms)
	return b
}

// Location returns the bucket's URL.
func (b *Bucket) Location() string { return b.gate.Location() }

// Admit allows all requests. The caller has found the cluster's claim in the bucket.
func (b *Bucket) Admit() {
	b.gate.unverified.Store(false)
	b.gate.open.Store(true)
}

// Guard lets the previous owner take the bucket back from a restore, which calls it before its first write.
// After a take-back every write fails, and one that was under way is deleted again.
func (b *Bucket) Guard(ctx context.Context, cluster catalog.Cluster) error {
	notes := owner.Notes{Bucket: b.meter, Generation: cluster.Generation, Cluster: cluster.ID}
	if err := notes.Check(ctx); err != nil {
		return err
	}
	b.gate.guard = notes.Check
	return notes.Begin(ctx)
}

// Err returns an error while the server must not write to the bucket.
func (b *Bucket) Err() error {
	if b.gate.open.Load() {
		return nil
	}
	if cause := b.claimErr.Load(); cause != nil {
		return fmt.Errorf("nothing is archived to or deleted from the bucket %s: %w", b.Location(), *cause)
	}
	return fmt.Errorf("the bucket %s is unreachable or does not hold this cluster's claim, so nothing is archived or deleted: the broker's log has the cause", b.Location())
}

// events logs and counts what a store reports, and closes the gate when the claim is lost.
func (b *Bucket) events() tiering.Events {
	return tiering.Events{
		UploadRetry: func(key string, err error, wait time.Duration) {
			b.logger.Warn("an upload failed; retrying", "object", key, "error", err, "in", wait)
		},
		UploadGivenUp: func(key string, err error) { b.logger.Warn("an upload was abandoned", "object", key, "error", err) },
		Damaged: func(key string, err error) {
			b.alarms.Inc()
			b.logger.Error("alarm: an object of the bucket is damaged or missing", "object", key, "error", err)
		},
		ClaimLost: func(err error) {
			b.alarms.Inc()
			b.claimErr.Store(&err)
			b.gate.open.Store(false)
			b.logger.Error("alarm: this cluster no longer owns the bucket's prefix; archiving and deleting have stopped", "error", err)
		},
		UnknownKey: func(key string) {
			b.logger.Warn("ignoring an unknown object in the bucket", "object", key)
		},
		DeleteFailed: func(key string, err error) {
			b.logger.Debug("an object could not be deleted; retrying", "object", key, "error", err)
		},
	}
}
