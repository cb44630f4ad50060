package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal/vfs"
)

const (
	claimWait  = 5 * time.Second // for the bucket, before a known cluster starts without it
	claimRetry = 5 * time.Second // between two attempts in the background

	restoreWait = time.Minute // for a restore to begin, where several brokers are started for it
)

// gate lets nothing be written to the bucket or deleted from it while it is not
// known that its prefix belongs to this cluster; claims pass. What meets a closed
// gate is tried again later, like anything that meets an outage.
type gate struct {
	bucket.Bucket
	open atomic.Bool
}

var errNotClaimed = meta.Errorf(bucket.ErrUnavailable, "the bucket's prefix is not known to be this cluster's: nothing is written there until it is")

// Put is bucket.Bucket's.
func (g *gate) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if !g.open.Load() && !strings.HasPrefix(key, "claims/") {
		return bucket.Info{}, errNotClaimed
	}
	return g.Bucket.Put(ctx, key, body, o)
}

// Delete is bucket.Bucket's.
func (g *gate) Delete(ctx context.Context, keys []string) error {
	if !g.open.Load() {
		return errNotClaimed
	}
	return g.Bucket.Delete(ctx, keys)
}

// join makes sure that catalog, bucket and data directory belong to one cluster.
//
//	new catalog:  learn the bucket's next generation -> write the catalog -> claim
//	known one:    claim; where the bucket is away, start without it and go on trying
//
// An outage of the bucket keeps no known broker down: its log serves, and the gate
// keeps what would be archived or deleted back.
func (n *node) join(ctx context.Context, kv catalog.KV) error {
	var want catalog.Cluster
	features := n.features()
	for began, told := time.Now(), false; ; {
		cat, err := catalog.Open(ctx, kv, catalog.Options{Now: n.now, Features: features})
		if err == nil {
			want, err = cat.Cluster(ctx)
		}
		switch {
		case err == nil && want.Restoring && n.alone():
			return errRestoring
		case err == nil && want.Restoring:
			if !told {
				n.logger.Info("waiting for the end of a restore into this catalog")
			}
			told = true
			pause(ctx, claimRetry/10) // somebody waits for all of it
			if ctx.Err() != nil {
				return ctx.Err()
			}
		case err == nil:
			if n.store == nil {
				if n.store, err = n.newStore(want.ID); err != nil {
					return err
				}
				n.catalog = cat
				return n.reclaim(ctx, want)
			}
			// It was written just now.
			if err := n.claim(ctx, want); err != nil {
				return err
			}
			n.catalog = cat
			return nil
		case errors.Is(err, meta.ErrNotFound):
			err := n.found(ctx, kv)
			if errors.Is(err, meta.ErrForeign) && !n.alone() && time.Since(began) < restoreWait {
				n.logger.Warn("this cluster is new and the bucket is another one's: waiting for `varve restore` on one of the brokers", "error", err)
				pause(ctx, claimRetry)
				continue
			}
			if err != nil {
				return err
			}
		case errors.Is(err, meta.ErrUnavailable) && ctx.Err() == nil:
			n.logger.Warn("the catalog does not answer yet; trying again", "error", err)
			time.Sleep(claimRetry / 10)
		default:
			return err
		}
	}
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
func (n *node) alone() bool { return len(n.cfg.Catalog.Members)+len(n.cfg.Catalog.Endpoints) == 0 }

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

var errRestoring = meta.Errorf(meta.ErrUnavailable, "a restore into this catalog was begun and has not ended: let it end, or run `varve restore` again")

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
	if want.Generation, err = store.NextGeneration(ctx, false); err != nil {
		return errors.Join(fmt.Errorf("a new cluster must first claim its bucket %s: %w", n.gate.Location(), err), store.Close())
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
		DiskFree: func() (uint64, error) { return vfs.OS().Free(n.cfg.Data) },
		Events:   n.storeEvents(), Now: n.now,
	})
}

// reclaim claims for a cluster that is known, now or in the background.
func (n *node) reclaim(ctx context.Context, want catalog.Cluster) error {
	waitCtx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	err := n.claim(waitCtx, want)
	if err == nil || final(err) || ctx.Err() != nil {
		return err
	}
	n.logger.Warn("the bucket is away: starting without it, from the log alone; nothing is archived or deleted until it is back", "objects", n.gate.Location(), "error", err)
	n.group.Go("claim", func(ctx context.Context) error {
		for {
			select {
			case <-time.After(claimRetry):
			case <-ctx.Done():
				return nil
			}
			switch err := n.claim(ctx, want); {
			case err == nil:
				n.logger.Info("the bucket is back", "objects", n.gate.Location())
				return nil
			case ctx.Err() != nil:
				return nil
			case final(err):
				return err
			}
		}
	})
	return nil
}

// final reports whether trying again is of no use.
func final(err error) bool {
	return errors.Is(err, meta.ErrForeign) || errors.Is(err, meta.ErrCorrupt) || errors.Is(err, meta.ErrInvalid)
}

// used reports whether the cluster holds anything. Several brokers that begin one together
// all meet a bucket without its claim.
func (n *node) used(ctx context.Context) bool {
	list, _, err := n.catalog.Namespaces(ctx, "", "", 1)
	return err != nil || len(list) > 0
}

// claim claims the prefix, once, and opens the gate.
func (n *node) claim(ctx context.Context, want catalog.Cluster) error {
	claimed, err := n.store.Claim(ctx, tiering.ClaimOptions{Level: want.Level})
	if err != nil {
		return fmt.Errorf("claiming %s: %w", n.gate.Location(), err)
	}
	if claimed.Generation != want.Generation {
		return meta.Errorf(meta.ErrForeign, "the claim on %s has generation %d, the catalog in %s has %d: this catalog and this bucket do not belong together",
			n.gate.Location(), claimed.Generation, n.cfg.Data, want.Generation)
	}
	if claimed.Fresh && n.catalog != nil && n.used(ctx) {
		n.alarms.Inc()
		n.logger.Error("alarm: a known cluster found no claim of its own in the bucket and made it anew; unless its very first start was interrupted, this is not the bucket that holds its past", "objects", n.gate.Location())
	}
	n.gate.open.Store(true)
	return nil
}
