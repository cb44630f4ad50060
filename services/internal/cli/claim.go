package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal/vfs"
)

const (
	// startWait bounds each wait of a start for other brokers: for a restore to begin, for the
	// first claim, and for the catalog to answer.
	startWait = time.Minute
	// startPoll is the time between two attempts meanwhile.
	startPoll = 250 * time.Millisecond
)

// join makes sure that catalog, bucket and data directory belong to one cluster.
//
//	empty catalog:        learn the bucket's next generation, and write the catalog
//	being restored:       wait
//	bucket not claimed:   write the claim, or wait for the broker that does
//	bucket claimed:       verify the claim; if the bucket is away, start without it
func (n *node) join(ctx context.Context, kv catalog.KV) error {
	for waitingFor, since := "", time.Now(); ; {
		reason, err := n.joinOnce(ctx, kv)
		if reason == "" {
			return err
		}
		if reason != waitingFor {
			waitingFor, since = reason, time.Now()
			n.startup.Step(reason)
			n.logger.Warn(reason, "error", err)
		}
		if !errors.Is(err, errRestoring) && time.Since(since) >= startWait {
			return err
		}
		if pause(ctx, startPoll); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// joinOnce is one attempt of join. If another is worthwhile, it says what the start waits for.
func (n *node) joinOnce(ctx context.Context, kv catalog.KV) (waitingFor string, err error) {
	cat, cluster, state, err := n.readCatalog(ctx, kv)
	if errors.Is(err, meta.ErrNotFound) {
		if err := n.found(ctx, kv); errors.Is(err, errBucketInUse) && !n.alone() {
			return "this cluster is new and the bucket is another one's: waiting for `varve restore` on one of the brokers", err
		} else if err != nil {
			return "", err
		}
		cat, cluster, state, err = n.readCatalog(ctx, kv)
	}
	switch {
	case errors.Is(err, meta.ErrUnavailable) && ctx.Err() == nil:
		return "waiting for the catalog to answer", fmt.Errorf("%w; more than half of the catalog's members must run", err)
	case err != nil:
		return "", err
	case cluster.Restoring && n.alone():
		return "", errRestoring
	case cluster.Restoring:
		return "waiting for the end of a restore into this catalog", errRestoring
	}
	n.catalog = cat
	if n.store == nil {
		if n.store, err = n.newStore(cluster.ID); err != nil {
			return "", err
		}
	}
	if !state.Claimed {
		if err := n.claimFirst(ctx, cluster); errors.Is(err, errClaimPending) {
			return "waiting for another broker to claim the bucket", err
		} else if err != nil {
			return "", err
		}
	}
	return "", n.attach(ctx, cluster, state)
}

// readCatalog opens the catalog and reads what a start depends on.
func (n *node) readCatalog(ctx context.Context, kv catalog.KV) (cat *catalog.Catalog, cluster catalog.Cluster, state catalog.BucketState, err error) {
	if cat, err = catalog.Open(ctx, kv, catalog.Options{Now: n.now, Features: n.features()}); err == nil {
		cluster, err = cat.Cluster(ctx)
	}
	if err == nil {
		state, err = cat.BucketState(ctx)
	}
	return cat, cluster, state, err
}

// features are what this program implements beyond the first release's.
func (n *node) features() map[string]uint16 {
	features := catalog.KnownFeatures()
	for name, level := range n.cfg.Test.Features {
		features[name] = uint16(level)
	}
	return features
}

// alone reports whether the catalog is this process's own.
func (n *node) alone() bool { return !n.cfg.Clustered() }

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

var errRestoring = meta.Errorf(meta.ErrUnavailable, "a restore into this catalog was begun and has not ended: let it end, or run `varve restore` again")

// errBucketInUse says that the catalog is empty and the bucket belongs to a cluster.
var errBucketInUse = meta.Errorf(meta.ErrForeign, "the catalog is empty and the bucket is in use")

// found writes a new cluster into an empty catalog, unless another broker does so at the
// same time. The catalog is written before the claim, so that a stop in between leaves
// nothing in the bucket that nobody knows.
func (n *node) found(ctx context.Context, kv catalog.KV) error {
	want := catalog.Cluster{Level: catalog.Level}
	if _, err := rand.Read(want.ID[:]); err != nil {
		return err
	}
	store, err := n.newStore(want.ID)
	if err != nil {
		return err
	}
	want.Generation, err = store.NextGeneration(ctx, false)
	switch {
	case errors.Is(err, meta.ErrForeign):
		err = meta.Errorf(errBucketInUse, "a new cluster must first claim its bucket: %w. If this is not meant to be a new cluster, correct --data or mount its volume; if the cluster's machines are lost, run `varve restore`", err)
	case err != nil:
		err = fmt.Errorf("a new cluster must first claim its bucket %s: %w", n.gate.Location(), err)
	case hasLog(n.cfg.Data):
		err = errNoCatalog(n.cfg.Data)
	}
	if err != nil {
		return errors.Join(err, store.Close())
	}
	if len(n.cfg.Catalog.Members) > 1 {
		// If a member of the first release is running, it creates the cluster meanwhile, without
		// features. Otherwise it would be refused, and the catalog might lose its majority.
		pause(ctx, time.Second)
	}
	is, err := catalog.InitializeWithFeatures(ctx, kv, want, catalog.KnownFeatures())
	if err != nil || is.ID != want.ID {
		return errors.Join(err, store.Close())
	}
	n.store = store
	return nil
}

func (n *node) newStore(id meta.ClusterID) (*tiering.Store, error) {
	onDisk := int64(n.cfg.CacheDisk)
	if strings.HasPrefix(n.gate.Location(), "dir:") {
		onDisk = 0 // the bucket is as near
	}
	return tiering.New(tiering.Options{
		Bucket: n.gate, Cluster: id, CacheBytes: int64(n.cfg.CacheMemory), Grace: n.cfg.SweepGrace,
		DiskDir: filepath.Join(n.cfg.Data, "cache"), DiskBytes: onDisk,
		DiskFree: func() (uint64, error) {
			if free, err := vfs.OS().Free(filepath.Join(n.cfg.Data, "cache")); err == nil {
				return free, nil // it may be a volume of its own
			}
			return vfs.OS().Free(n.cfg.Data)
		},
		Events: n.storeEvents(), Now: n.now,
	})
}
