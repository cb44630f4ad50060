package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// A cluster recognizes its bucket by its claim, not by the URL. So a bucket may be reached
// under another URL or be copied whole, and a mistyped, unmounted or emptied one is refused.
// One broker writes the claim, once, when the cluster is created.

const (
	claimWait  = 5 * time.Second // for the bucket, before a cluster that has claimed it starts without it
	claimRetry = 5 * time.Second // between two attempts in the background
	// claimProbe is the least time between two probes of the claim while the gate is open.
	claimProbe = 30 * time.Second
)

// errClaimPending says that another broker is to write the first claim.
var errClaimPending = errors.New("the claim has not been written yet")

// claimFirst finds or writes the claim of a cluster that has never used its bucket.
func (n *node) claimFirst(ctx context.Context, cluster catalog.Cluster) error {
	_, err := n.store.FindClaim(ctx, cluster.Generation)
	if errors.Is(err, meta.ErrForeign) { // a released prefix has claims of other clusters
		if next, nextErr := n.store.NextGeneration(ctx, false); nextErr == nil && next == cluster.Generation {
			err = n.writeFirstClaim(ctx, cluster)
		}
	}
	if err != nil {
		return fmt.Errorf("a new cluster must first claim its bucket %s: %w", n.gate.Location(), err)
	}
	return n.catalog.NoteClaimed(ctx, n.gate.Location())
}

func (n *node) writeFirstClaim(ctx context.Context, cluster catalog.Cluster) error {
	self := meta.BrokerID(n.cfg.Broker)
	if !n.alone() {
		claimant, err := n.catalog.ReserveClaim(ctx, self)
		if err != nil {
			return err
		}
		if claimant != self {
			return fmt.Errorf("%w by broker %s: start that broker, and give all brokers the same --objects", errClaimPending, claimant)
		}
	}
	err := n.writeClaim(ctx, cluster)
	if errors.Is(err, bucket.ErrRefused) && !n.alone() {
		if _, found := n.store.FindClaim(ctx, cluster.Generation); errors.Is(found, tiering.ErrNoClaim) {
			_ = n.catalog.ReleaseClaim(ctx, self) // otherwise the other brokers wait for this one
		}
	}
	return err
}

func (n *node) writeClaim(ctx context.Context, cluster catalog.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if _, err := n.store.Claim(ctx, tiering.ClaimOptions{Level: cluster.Level, Least: cluster.Generation}); err != nil {
		return err
	}
	_, err := n.store.FindClaim(ctx, cluster.Generation)
	return err
}

// attach verifies the bucket of a cluster that has claimed one. If the bucket does not answer,
// the broker starts without it and verifies it in the background.
func (n *node) attach(ctx context.Context, cluster catalog.Cluster, state catalog.BucketState) error {
	n.gate.unverified.Store(true)
	waitCtx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	err := n.verify(waitCtx, cluster)
	if errors.Is(err, tiering.ErrNoClaim) {
		if err = n.refuseUnclaimed(n.gate.Location(), cluster, state); err == nil {
			n.alarms.Inc()
			n.logger.Error("alarm: adopting a bucket without this cluster's claim; archived records that it does not hold cannot be read", "objects", n.gate.Location())
			if err = n.writeClaim(ctx, cluster); err != nil {
				return fmt.Errorf("adopting bucket %s: %w", n.gate.Location(), err)
			}
			n.gate.admit()
		}
	}
	switch {
	case err == nil:
	case final(err) || ctx.Err() != nil:
		return err
	case errors.Is(err, bucket.ErrRefused):
		n.logger.Error("the object store refuses requests: starting without the bucket; nothing is archived or deleted until that is corrected", "objects", n.gate.Location(), "error", err)
	default:
		n.logger.Warn("the bucket is away: starting without it, from the log alone; nothing is archived or deleted until it is back", "objects", n.gate.Location(), "error", err)
	}
	n.group.Go("claim", func(ctx context.Context) error { return n.watchClaim(ctx, cluster) })
	return nil
}

// verify opens the gate if the bucket holds the cluster's claim.
func (n *node) verify(ctx context.Context, cluster catalog.Cluster) error {
	_, err := n.store.FindClaim(ctx, cluster.Generation)
	if err != nil {
		n.claimError.Store(&err)
		return err
	}
	n.gate.admit()
	return nil
}

// watchClaim looks for the claim whenever the gate is closed. It stops the server if a bucket
// that was unreachable at the start turns out to be the wrong one.
func (n *node) watchClaim(ctx context.Context, cluster catalog.Cluster) error {
	for probed := time.Now(); ; {
		wait := claimRetry
		if n.gate.unverified.Load() {
			wait /= 5 // reads wait too
		}
		if pause(ctx, wait); ctx.Err() != nil {
			return nil
		}
		if n.gate.open.Load() {
			if time.Since(probed) >= claimProbe {
				probed = time.Now()
				n.probeClaim(ctx)
			}
			continue
		}
		switch err := n.verify(ctx, cluster); {
		case err == nil:
			n.logger.Info("the bucket is back", "objects", n.gate.Location())
		case ctx.Err() != nil || !n.gate.unverified.Load():
		case errors.Is(err, tiering.ErrNoClaim):
			return fmt.Errorf("%w, and nothing was written to it: correct --objects and start again", err)
		case final(err):
			return err
		}
	}
}

// probeClaim looks for the claim if objects were written since the last probe. The log drops
// records once they are archived, so a write into an emptied prefix must raise the alarm
// even if no other write follows it.
func (n *node) probeClaim(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, claimProbe)
	defer cancel()
	if n.gate.written.Swap(false) && n.store.ProbeClaim(ctx) != nil {
		n.gate.written.Store(true)
	}
}

// final reports whether trying again is of no use.
func final(err error) bool {
	return errors.Is(err, meta.ErrForeign) || errors.Is(err, meta.ErrCorrupt) || errors.Is(err, meta.ErrInvalid)
}

// refuseUnclaimed returns the error for a bucket that lacks the cluster's claim, or nil if
// --adopt-bucket has the code from that error. The code changes when a broker registers, so a
// flag that stays in a configuration file does not accept the next mistake.
func (n *node) refuseUnclaimed(location string, cluster catalog.Cluster, state catalog.BucketState) error {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", cluster.ID, state.Registrations, location))
	code := fmt.Sprintf("%x", sum[:4])
	if n.cfg.AdoptBucket == code {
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

// checkDirectory refuses a directory without claims for a cluster that has claimed its bucket.
// It runs before the bucket is opened, which would create files in a mistyped path or an empty
// mount point.
func (n *node) checkDirectory(ctx context.Context, kv catalog.KV) error {
	at, err := bucketLocation(n.cfg)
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
	_, cluster, state, err := n.readCatalog(ctx, kv)
	if err != nil || cluster.Restoring || !state.Claimed {
		return nil // join deals with these
	}
	if _, err := os.Stat(filepath.Join(at.Path, "claims")); errors.Is(err, os.ErrNotExist) {
		return n.refuseUnclaimed(at.String(), cluster, state)
	}
	return nil
}
