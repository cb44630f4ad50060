package owner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// TakeBack undoes the restores that have claimed a cluster's bucket, and returns their claims. It changes nothing
// if one of their clusters has served. Below format level 4 nothing proves that, and force stands for the proof.
// It can be repeated.
func TakeBack(ctx context.Context, b bucket.Bucket, cluster meta.ClusterID, force bool) ([]tiering.Claim, error) {
	later, err := laterClaims(ctx, b, cluster)
	if err != nil || len(later) == 0 {
		return nil, err
	}
	var recorded []Notes
	for _, c := range later {
		n := Notes{b, c.Generation, c.Cluster}
		switch err := n.checkUnused(ctx); {
		case err != nil:
			return nil, err
		case Recorded(c.Level):
			recorded = append(recorded, n)
		case !force:
			return nil, meta.Errorf(meta.ErrConflict, "at format level %d, the bucket cannot show whether cluster %s has served. If it has, its records would be lost. "+
				"If you know that it has not, stop its restore, erase its data directories, and add --force", c.Level, c.Cluster)
		}
	}
	if err := withdraw(ctx, recorded); err != nil {
		return nil, err
	}
	select { // A running restore may have sent writes. It deletes those that arrive even later.
	case <-time.After(later[len(later)-1].Window):
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	// A restore that has claimed the bucket meanwhile may depend on the objects.
	if now, err := laterClaims(ctx, b, cluster); err != nil || !slices.Equal(now, later) {
		return nil, cmp.Or(err, meta.Errorf(meta.ErrConflict, "the claims on %s have changed: run the command again", b.Location()))
	}
	for _, c := range slices.Backward(later) {
		if err := removeGeneration(ctx, b, c.Generation); err != nil {
			return nil, err
		}
	}
	return later, nil
}

// laterClaims returns the claims that have replaced a cluster's, oldest first.
func laterClaims(ctx context.Context, b bucket.Bucket, cluster meta.ClusterID) ([]tiering.Claim, error) {
	store, err := tiering.New(tiering.Options{Bucket: b, Cluster: cluster})
	if err != nil {
		return nil, err
	}
	claims, err := store.Ownership().Claims(ctx)
	if err = errors.Join(err, store.Close()); err != nil {
		return nil, err
	}
	for i, own := range slices.Backward(claims) {
		if own.Cluster != cluster {
			continue
		}
		if own.Released || slices.ContainsFunc(claims, func(c tiering.Claim) bool { return c != own && c.Generation == own.Generation }) {
			break
		}
		return claims[i+1:], nil
	}
	return nil, meta.Errorf(meta.ErrNotFound, "bucket %s holds no valid claim of cluster %s: use the command that its brokers print", b.Location(), cluster)
}

// restoredID is the version of the UUIDs of the segments that a restore writes.
const restoredID = 5

// checkUnused fails if the generation has objects that only a running cluster writes.
func (n Notes) checkUnused(ctx context.Context) error {
	for _, prefix := range []string{pack.Prefix(n.Generation, pack.Uploaded), fmt.Sprintf("snapshots/%016x-", n.Generation)} {
		for _, err := range n.Bucket.List(ctx, prefix, "") {
			return cmp.Or(err, n.errServed())
		}
	}
	for _, folder := range []string{pack.RootFolder, "streams/"} {
		for info, err := range n.Bucket.List(ctx, folder, "") {
			root, _ := pack.ParseRootID(info.Key)
			segment, other := tiering.ParseSegmentKey(info.Key)
			uploaded := other == nil && segment.ID.Version() != restoredID
			if err != nil || generationOf(info.Key) == n.Generation && (uploaded || root.Number > tiering.FirstRoot) {
				return cmp.Or(err, n.errServed())
			}
		}
	}
	return nil
}

func (n Notes) errServed() error {
	return meta.Errorf(meta.ErrConflict, "cluster %s has started on bucket %s, so its claim cannot be taken back. Continue with that cluster, "+
		"or stop both and run `varve restore` with the data directories of the earlier one as --logs", n.Cluster, n.Bucket.Location())
}

// withdraw makes sure that none of the clusters ever serves. If one has served, it leaves the others able to start.
func withdraw(ctx context.Context, all []Notes) error {
	var undecided []Notes
	for _, n := range all {
		if done, err := n.has(ctx, withdrawn); err != nil {
			return err
		} else if !done {
			undecided = append(undecided, n)
		}
	}
	// The first pass keeps a take-back that must fail from stopping a restore.
	for _, step := range []func(Notes, context.Context) error{Notes.checkPending, Notes.block, Notes.checkPending} {
		for _, n := range undecided {
			if err := step(n, ctx); errors.Is(err, meta.ErrConflict) {
				return errors.Join(err, unblock(ctx, undecided))
			} else if err != nil {
				return err
			}
		}
	}
	for _, n := range undecided {
		if err := n.put(ctx, withdrawn); err != nil {
			return err
		}
	}
	return nil
}

func (n Notes) checkPending(ctx context.Context) error {
	if found, err := n.has(ctx, pending); found || err != nil {
		return err
	}
	return n.errServed()
}

func (n Notes) block(ctx context.Context) error { return n.put(ctx, blocked) }

func unblock(ctx context.Context, all []Notes) (err error) {
	for _, n := range all {
		err = errors.Join(err, n.remove(ctx, blocked))
	}
	return err
}

// removeGeneration deletes what a restore has written, in the reverse order. An interruption therefore leaves
// what an interrupted restore does, and the claim is the last to go.
func removeGeneration(ctx context.Context, b bucket.Bucket, generation uint32) error {
	for _, prefix := range []string{"journal/", tiering.MarkerKey(generation), pack.RootFolder, pack.Folder, "manifests/", "streams/", "claims/"} {
		var keys []string
		for info, err := range b.List(ctx, prefix, "") {
			if err != nil {
				return err
			}
			if generationOf(info.Key) == generation {
				keys = append(keys, info.Key)
			}
		}
		if err := b.Delete(ctx, keys); err != nil {
			return err
		}
	}
	return nil
}
