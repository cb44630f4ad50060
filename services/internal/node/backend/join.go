package backend

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/recovery/owner"
)

const (
	// startWait bounds each wait of a start for other brokers: for a restore to begin, for the
	// first claim, and for the catalog to answer. A longer --catalog-wait replaces it in join.
	startWait = time.Minute
	// startPoll is the time between two attempts during such a wait.
	startPoll = 250 * time.Millisecond
)

// join makes sure that catalog, bucket and data directory belong to one cluster.
//
//	empty catalog:        learn the bucket's next generation, and write the catalog
//	being restored:       wait
//	bucket not claimed:   write the claim, or wait for the broker that does
//	bucket claimed:       verify the claim; if the bucket is unreachable, start without it
//	below the baseline:   see [Backend.reachBaseline]
func (b *Backend) join(ctx context.Context) error {
	if err := b.await(ctx, b.joinOnce); err != nil {
		return err
	}
	if err := b.await(ctx, b.reachBaseline); err != nil {
		return err
	}
	if b.opts.Bucket == nil { // No other process can restore from a bucket that the caller supplied.
		b.opts.Group.Go("heartbeat", func(ctx context.Context) error {
			owner.Heartbeat(ctx, b.Bucket.gate, b.opts.Config.Broker, b.Bucket.gate.open.Load)
			return nil
		})
	}
	return nil
}

// await repeats a step of the start for as long as the step says what it waits for.
func (b *Backend) await(ctx context.Context, step func(context.Context) (waitingFor string, err error)) error {
	for waitingFor, since := "", time.Now(); ; {
		reason, err := step(ctx)
		if reason == "" {
			return err
		}
		if reason != waitingFor {
			waitingFor, since = reason, time.Now()
			b.opts.Step(reason)
			b.opts.Logger.Warn(reason, "error", err)
		}
		if !awaitsOperator(err) && time.Since(since) >= max(startWait, b.opts.Config.Catalog.Wait) {
			return err
		}
		if job.Sleep(ctx, startPoll); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// awaitsOperator reports whether a wait lasts until an operator has done something, and so has no time limit.
func awaitsOperator(err error) bool {
	_, earlier := errors.AsType[*catalog.EarlierBrokers](err)
	return earlier || errors.Is(err, errRestoring)
}

// joinOnce is one attempt of join. If another is worthwhile, it says what the start waits for.
func (b *Backend) joinOnce(ctx context.Context) (waitingFor string, err error) {
	cat, cluster, state, err := b.readCatalog(ctx)
	if errors.Is(err, meta.ErrNotFound) && b.opts.Config.AwaitRestore {
		if b.alone() {
			return "", meta.Invalidf("the catalog is empty, and --await-restore is set: run `varve restore` first")
		}
		return "the catalog is empty: waiting for `varve restore` on one of the brokers", errRestoring
	}
	if errors.Is(err, meta.ErrNotFound) {
		if err := b.createCluster(ctx); errors.Is(err, errBucketInUse) && !b.alone() {
			return "the catalog is empty and the bucket belongs to an existing cluster: waiting for `varve restore` on one of the brokers", err
		} else if err != nil {
			return "", err
		}
		cat, cluster, state, err = b.readCatalog(ctx)
	}
	switch {
	case errors.Is(err, meta.ErrUnavailable) && ctx.Err() == nil:
		return "waiting for the catalog to answer", fmt.Errorf("%w; more than half of the catalog's members must run", err)
	case err != nil:
		return "", err
	case cluster.Restoring && b.alone():
		return "", errRestoring
	case cluster.Restoring:
		return "waiting for a restore into this catalog to finish", errRestoring
	}
	b.Catalog = cat
	b.joined.Store(cat)
	if b.Store == nil {
		if b.Store, err = b.NewStore(cluster.ID); err != nil {
			return "", err
		}
	}
	c := &claim{opts: &b.opts, bucket: b.Bucket, store: b.Store, cluster: cluster, catalog: cat}
	if !state.Claimed {
		if err := c.establish(ctx, cat, b.alone()); errors.Is(err, errClaimPending) {
			return "waiting for another broker to claim the bucket", err
		} else if err != nil {
			return "", err
		}
	}
	if err := c.finalize(ctx, state); permanent(err) {
		return "", err
	} else if err != nil {
		return "waiting for the bucket, which the first start of a restored cluster needs", err
	}
	c.uses = newUseRecorder(b.Bucket.gate.Bucket, b.opts.Config.Data, cluster.ID, b.revision)
	b.Bucket.gate.Bucket = c.uses
	return "", c.attach(ctx, cat, state)
}

// readCatalog opens the catalog and reads the rows that a start depends on.
func (b *Backend) readCatalog(ctx context.Context) (cat *catalog.Catalog, cluster catalog.Cluster, state catalog.BucketState, err error) {
	if cat, err = b.OpenCatalog(ctx); err == nil {
		cluster, err = cat.Cluster(ctx)
	}
	if err == nil {
		state, err = cat.BucketClaim().State(ctx)
	}
	return cat, cluster, state, err
}

// alone reports whether the catalog is this process's own.
func (b *Backend) alone() bool { return !b.opts.Config.Clustered() && !b.opts.Shared }

var errRestoring = meta.Errorf(meta.ErrUnavailable, "a restore into this catalog has not finished: wait for it, or run `varve restore` again")

// errBucketInUse says that the catalog is empty and the bucket belongs to a cluster.
var errBucketInUse = meta.Errorf(meta.ErrForeign, "the catalog is empty and the bucket is in use")

// createCluster writes a new cluster into an empty catalog, unless another broker does so at the
// same time. The catalog is written before the claim, so that a stop in between leaves
// no claim of an unknown cluster in the bucket.
func (b *Backend) createCluster(ctx context.Context) error {
	want := catalog.Cluster{Level: catalog.LatestLevel}
	if _, err := rand.Read(want.ID[:]); err != nil {
		return err
	}
	store, err := b.NewStore(want.ID)
	if err != nil {
		return err
	}
	want.Generation, err = store.Ownership().NextGeneration(ctx, false)
	switch {
	case errors.Is(err, meta.ErrForeign):
		err = meta.Errorf(errBucketInUse, "a new cluster must first claim its bucket: %w. If this is not meant to be a new cluster, correct --data or mount its volume; if the cluster's machines are lost, run `varve restore`", err)
	case err != nil:
		err = fmt.Errorf("a new cluster must first claim its bucket %s: %w", b.Bucket.Location(), err)
	case b.HasLog():
		err = errNoCatalog(b.opts.Config.Data)
	}
	if err != nil {
		return errors.Join(err, store.Close())
	}
	got, err := catalog.Initialize(ctx, startKV{b.KV, b.revision}, want)
	if err != nil || got.ID != want.ID {
		return errors.Join(err, store.Close())
	}
	b.Store = store
	return nil
}

// checkBucketDirectory refuses a directory without claims for a cluster that has claimed its bucket.
// It runs before the bucket is opened, which would create files in a mistyped path or an empty
// mount point.
func (b *Backend) checkBucketDirectory(ctx context.Context) error {
	if b.opts.Bucket != nil {
		return nil
	}
	at, err := bucketLocation(b.opts.Config)
	if err != nil || at.Scheme != "dir" {
		return err
	}
	if at.Path, err = filepath.Abs(at.Path); err != nil {
		return err
	}
	for _, folder := range []string{"claims", "streams", "snapshots", "tombstones"} {
		if _, err := os.Readlink(filepath.Join(at.Path, folder)); err == nil {
			return fmt.Errorf("%s is a symbolic link, and links inside a bucket are not followed: mount the volume there, or link the bucket's directory as a whole", filepath.Join(at.Path, folder))
		}
	}
	// The catalog is read first: another broker may be writing the first claim.
	_, cluster, state, err := b.readCatalog(ctx)
	if err != nil || cluster.Restoring || !state.Claimed {
		return nil // Join handles these cases.
	}
	if _, err := os.Stat(filepath.Join(at.Path, "claims")); errors.Is(err, os.ErrNotExist) {
		return refuseUnclaimed(b.opts.Config.AdoptBucket, at.String(), cluster, state)
	}
	return nil
}
