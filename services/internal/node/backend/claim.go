package backend

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	claimWait  = 5 * time.Second // for the bucket, before a cluster that has claimed it starts without it
	claimRetry = 5 * time.Second // between two attempts in the background
	// claimProbe is the least time between two probes of the claim while the gate is open.
	claimProbe = 30 * time.Second
)

// errClaimPending says that another broker is to write the first claim.
var errClaimPending = errors.New("the claim has not been written yet")

// claim writes, verifies and watches the claim of one cluster on its bucket.
type claim struct {
	opts    *Options
	bucket  *Bucket
	store   *tiering.Store
	cluster catalog.Cluster
	catalog *catalog.Catalog
	uses    *useRecorder // It is set before [claim.attach].
}

// establish finds or writes the claim of a cluster that has never used its bucket.
func (c *claim) establish(ctx context.Context, cat *catalog.Catalog, alone bool) error {
	_, err := c.store.Ownership().FindClaim(ctx, c.cluster.Generation)
	if errors.Is(err, meta.ErrForeign) { // A released prefix has claims of other clusters.
		if next, nextErr := c.store.Ownership().NextGeneration(ctx, false); nextErr == nil && next == c.cluster.Generation {
			err = c.writeFirst(ctx, cat, alone)
		} else { // Another broker of this cluster may have written the claim meanwhile.
			_, err = c.store.Ownership().FindClaim(ctx, c.cluster.Generation)
		}
	}
	if err != nil {
		return fmt.Errorf("a new cluster must first claim its bucket %s: %w", c.bucket.Location(), err)
	}
	return cat.BucketClaim().NoteWritten(ctx, c.bucket.Location())
}

// writeFirst writes the claim, unless the catalog has reserved that for another broker.
func (c *claim) writeFirst(ctx context.Context, cat *catalog.Catalog, alone bool) error {
	self := meta.BrokerID(c.opts.Config.Broker)
	if !alone {
		claimant, err := cat.BucketClaim().Reserve(ctx, self)
		if err != nil {
			return err
		}
		if claimant != self {
			return fmt.Errorf("%w by broker %s: start that broker, and give all brokers the same --objects", errClaimPending, claimant)
		}
	}
	err := c.write(ctx)
	if errors.Is(err, bucket.ErrRefused) && !alone {
		if _, found := c.store.Ownership().FindClaim(ctx, c.cluster.Generation); errors.Is(found, tiering.ErrNoClaim) {
			_ = cat.BucketClaim().Release(ctx, self) // Otherwise the other brokers wait for this one.
		}
	}
	return err
}

func (c *claim) write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if _, err := c.store.Ownership().Claim(ctx, tiering.ClaimOptions{Level: c.cluster.Level, Least: c.cluster.Generation}); err != nil {
		return err
	}
	_, err := c.store.Ownership().FindClaim(ctx, c.cluster.Generation)
	return err
}

// attach verifies the bucket of a cluster that has claimed one. If the bucket does not answer,
// the broker starts without it and verifies it in the background.
func (c *claim) attach(ctx context.Context, cat *catalog.Catalog, state catalog.BucketState) error {
	c.bucket.gate.unverified.Store(true)
	waitCtx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	err := c.verify(waitCtx)
	if errors.Is(err, tiering.ErrNoClaim) {
		if err = refuseUnclaimed(c.opts.Config.AdoptBucket, c.bucket.Location(), c.cluster, state); err == nil {
			c.bucket.alarms.Inc()
			c.opts.Logger.Error("alarm: adopting a bucket without this cluster's claim; archived records that it does not hold cannot be read", "objects", c.bucket.Location())
			if err = c.adopt(ctx, cat); err != nil {
				return fmt.Errorf("adopting bucket %s: %w", c.bucket.Location(), err)
			}
		}
	}
	if errors.Is(err, outdated.ErrBucket) {
		if err := c.adoptOutdated(ctx, state, err); err != nil {
			return err
		}
		err = nil
	}
	switch {
	case err == nil:
	case permanent(err) || ctx.Err() != nil:
		return err
	case errors.Is(err, bucket.ErrRefused):
		c.opts.Logger.Error("the object store refuses requests: starting without the bucket; nothing is archived or deleted until that is corrected", "objects", c.bucket.Location(), "error", err)
	case isCatalogFailure(err):
		c.opts.Logger.Warn("the catalog did not answer, so the bucket has not been compared with it: starting from the log alone; nothing is archived or deleted until the catalog answers", "error", err)
	default:
		c.opts.Logger.Warn("the bucket is unreachable: starting from the log alone; nothing is archived or deleted until the bucket is reachable", "objects", c.bucket.Location(), "error", err)
	}
	c.opts.Group.Go("claim", func(ctx context.Context) error { return c.watch(ctx) })
	return nil
}

// verify opens the gate if the bucket holds the cluster's claim and, the first time, is neither newer nor older than the catalog.
func (c *claim) verify(ctx context.Context) error {
	_, err := c.store.Ownership().FindClaim(ctx, c.cluster.Generation)
	if err == nil && c.bucket.gate.unverified.Load() {
		if err = c.compare(ctx); err != nil {
			err = comparisonError{err}
		}
	}
	if err != nil {
		c.bucket.claimErr.Store(&err)
		return err
	}
	c.uses.accept()
	c.bucket.Admit()
	return nil
}

// comparisonError is a failure of [claim.compare], which reads both the bucket and the catalog.
type comparisonError struct{ error }

func (e comparisonError) Unwrap() error { return e.error }

// isCatalogFailure reports whether [claim.verify] has failed because of the catalog, and not of the bucket.
func isCatalogFailure(err error) bool {
	_, inComparison := errors.AsType[comparisonError](err)
	_, ofBucket := errors.AsType[*bucket.Error](err)
	return inComparison && !ofBucket
}

// compare fails if the catalog is older than the bucket, or the bucket than the catalog. It reads past the gate.
func (c *claim) compare(ctx context.Context) error {
	if err := outdated.CheckBucket(ctx, c.catalog, c.bucket.meter, c.cluster.Generation); err != nil {
		return err
	}
	last, moved := c.uses.moved()
	if !moved {
		return nil
	}
	return outdated.CheckMoved(ctx, c.catalog, c.bucket.meter, c.cluster.Generation, last)
}

// watch looks for the claim whenever the gate is closed. It stops the server if a bucket
// that was unreachable at the start turns out to be the wrong one.
func (c *claim) watch(ctx context.Context) error {
	probed := time.Now()
	next := func() time.Duration {
		if c.bucket.gate.unverified.Load() {
			return claimRetry / 5 // Reads are refused too, so retry sooner.
		}
		return claimRetry
	}
	return job.Periodic{Name: job.Claim, Delay: next(), Next: next, Quiet: true, Pass: func(ctx context.Context) error {
		if !c.bucket.gate.open.Load() {
			return c.reopen(ctx)
		}
		if time.Since(probed) < claimProbe {
			return nil
		}
		err := c.probe(ctx)
		if err == nil { // Otherwise the next pass probes again.
			probed = time.Now()
		}
		return err
	}}.Run(ctx)
}

// reopen tries to open the gate. It ends the job if the bucket can never be this cluster's.
func (c *claim) reopen(ctx context.Context) error {
	err := c.verify(ctx)
	switch {
	case err == nil:
		c.opts.Logger.Info("the bucket is reachable again, and holds this cluster's claim", "objects", c.bucket.Location())
	case ctx.Err() != nil || !c.bucket.gate.unverified.Load():
	case errors.Is(err, tiering.ErrNoClaim):
		return job.End(fmt.Errorf("%w, and nothing was written to it: correct --objects and start again", err))
	case permanent(err):
		return job.End(err)
	}
	return err
}

// probe closes the gate if the claim is gone or was replaced. An idle broker has no other way to notice.
func (c *claim) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, claimProbe)
	defer cancel()
	return c.store.Ownership().ProbeClaim(ctx) // The store also reports a lost claim as an event.
}

// finalize ends the time in which the claim of a restored cluster can be taken back. Every broker calls it before it
// registers, so nothing is left to do once one has registered.
func (c *claim) finalize(ctx context.Context, state catalog.BucketState) error {
	if state.Registrations > 0 || c.cluster.Generation <= 1 || !owner.Recorded(c.cluster.Level) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	notes := owner.Notes{Bucket: c.bucket.meter, Generation: c.cluster.Generation, Cluster: c.cluster.ID}
	// A start that is refused must leave the take-back possible.
	if _, err := c.store.Ownership().FindClaim(ctx, c.cluster.Generation); err != nil && !errors.Is(err, tiering.ErrNoClaim) {
		return cmp.Or(notes.Check(ctx), err)
	}
	return notes.Serve(ctx)
}

// permanent reports whether a retry cannot succeed.
func permanent(err error) bool {
	return errors.Is(err, meta.ErrForeign) || errors.Is(err, meta.ErrCorrupt) || errors.Is(err, meta.ErrInvalid)
}

// adoptionCode returns the value of --adopt-bucket that accepts a refused bucket. The code changes when a
// broker registers, so a flag that stays in a configuration file does not accept the next mistake.
func adoptionCode(location string, cluster catalog.Cluster, state catalog.BucketState) string {
	digest := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", cluster.ID, state.Registrations, location))
	return fmt.Sprintf("%x", digest[:4])
}

// refuseUnclaimed returns the error for a bucket that lacks the cluster's claim, or nil if
// --adopt-bucket has the code from that error.
func refuseUnclaimed(adopt, location string, cluster catalog.Cluster, state catalog.BucketState) error {
	code := adoptionCode(location, cluster, state)
	if adopt == code {
		return nil
	}
	hint := ""
	if state.Location != "" && state.Location != location {
		hint = " (the cluster was created with " + state.Location + ")"
	}
	return meta.Errorf(tiering.ErrNoClaim, "bucket %s holds no claim of cluster %s, so it is not this cluster's bucket, and nothing was written to it: correct --objects%s, or mount the bucket's volume. "+
		"Only if the bucket or its claims/ folder is lost for good, start once with --adopt-bucket %s; archived records that are not in this bucket then stay unreadable",
		location, cluster.ID, hint, code)
}
