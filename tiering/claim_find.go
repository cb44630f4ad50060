package tiering

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// ErrNoClaim says that a prefix holds no claim of any cluster. It is a [meta.ErrForeign].
var ErrNoClaim = meta.Errorf(meta.ErrForeign, "the bucket holds no claim")

// FindClaim finds this cluster's claim of the given generation and holds it, as [Ownership.Claim]
// does, but never writes. The error is a [meta.ErrForeign] if the prefix is not this
// cluster's, and [ErrNoClaim] if it is no cluster's.
func (o *Ownership) FindClaim(ctx context.Context, generation uint32) (Claimed, error) {
	o.mu.Lock()
	o.claim.sought = generation
	o.mu.Unlock()
	claims, err := o.claimsWith(ctx, generation)
	if err != nil {
		return Claimed{}, err
	}
	top := newest(claims)
	if len(top) == 0 {
		return Claimed{}, meta.Errorf(ErrNoClaim, "bucket %s holds no claim of cluster %s", o.bucket.Location(), o.cluster)
	}
	for _, c := range top {
		if c.Cluster == o.cluster {
			continue
		}
		if slices.ContainsFunc(claims, func(c Claim) bool { return c.Cluster == o.cluster }) {
			return Claimed{}, o.replacedBy(c)
		}
		return Claimed{}, meta.Errorf(meta.ErrForeign, "bucket %s is claimed by cluster %s (generation %d), this is cluster %s: set --objects to this cluster's bucket",
			o.bucket.Location(), c.Cluster, c.Generation, o.cluster)
	}
	if top[0].Generation != generation || top[0].Released {
		return Claimed{}, meta.Errorf(meta.ErrForeign, "the claim on %s has generation %d and the catalog has %d: this catalog and this bucket do not belong together; check --objects, --data and the mounted volumes",
			o.bucket.Location(), top[0].Generation, generation)
	}
	return o.hold(top[0], claims, false), nil
}

// replacedBy returns the error for a claim that has replaced this cluster's.
func (o *Ownership) replacedBy(c Claim) error {
	return meta.Errorf(meta.ErrForeign, "bucket %s is claimed by cluster %s (generation %d), which has replaced this cluster %s, as a restore does. "+
		"If that was a mistake, do not start the restored cluster, and run `varve cluster take-back %[4]s --objects '%[5]s'`. "+
		"To use this broker in the new cluster, move its data directory aside and start it with an empty one",
		o.bucket.Location(), c.Cluster, c.Generation, o.cluster, strings.ReplaceAll(o.bucket.Location(), "'", "%27"))
}

// ProbeClaim asks with one request whether the held claim still exists and is the newest, and
// calls [Ownership.CheckClaim] if it is not.
func (o *Ownership) ProbeClaim(ctx context.Context) error {
	last := ""
	for info, err := range o.bucket.List(ctx, claimFolder, "") {
		if err != nil {
			return err
		}
		if _, _, err := parseClaimKey(info.Key); err == nil {
			last = max(last, info.Key)
		}
	}
	if last == claimKey(o.Generation(), o.cluster) {
		return nil
	}
	return o.CheckClaim(ctx)
}

// claimsWith is [Ownership.Claims], but asks by key for two claims if the listing omits them: this
// cluster's of the given generation, and another cluster's that was seen to replace it.
func (o *Ownership) claimsWith(ctx context.Context, generation uint32) ([]Claim, error) {
	claims, err := o.Claims(ctx)
	if err != nil {
		return nil, err
	}
	known := []Claim{{Generation: generation, Cluster: o.cluster}}
	o.mu.Lock()
	for _, c := range newest(claims) {
		if c.Cluster != o.cluster && c.Generation >= max(generation, o.rival.Generation) {
			o.rival = c
		}
	}
	if o.rival != (Claim{}) && o.rival.Generation >= generation {
		known = append(known, o.rival)
	}
	o.mu.Unlock()
	for _, k := range known {
		if slices.ContainsFunc(claims, func(c Claim) bool { return c.Cluster == k.Cluster && c.Generation == k.Generation }) {
			continue
		}
		c, err := o.loadClaim(ctx, k.Generation, k.Cluster)
		if err == nil {
			claims = append(claims, c)
		} else if !errors.Is(err, bucket.ErrNotExist) {
			return nil, err
		}
	}
	slices.SortStableFunc(claims, func(a, b Claim) int { return cmp.Compare(a.Generation, b.Generation) })
	return claims, nil
}

func (o *Ownership) loadClaim(ctx context.Context, generation uint32, cluster meta.ClusterID) (Claim, error) {
	key := claimKey(generation, cluster)
	b, err := o.client.load(ctx, key)
	if err != nil && !errors.Is(err, meta.ErrCorrupt) {
		return Claim{}, err
	}
	c, err := decodeClaim(b)
	misplaced := err == nil && (c.Generation != generation || c.Cluster != cluster)
	if misplaced {
		err = meta.Errorf(meta.ErrCorrupt, "the claim object contains generation %d of cluster %s", c.Generation, c.Cluster)
	}
	if err == nil {
		return c, nil
	}
	reported := o.client.damaged(&DamagedError{Key: key, Len: int64(len(b)), Err: err})
	if misplaced || errors.Is(err, meta.ErrFormatLevel) {
		return Claim{}, reported
	}
	// The key alone says whose claim it is.
	o.mu.Lock()
	defer o.mu.Unlock()
	if held := o.claim.held; held != nil && held.Generation == generation && held.Cluster == cluster {
		return *held, nil
	}
	return Claim{Generation: generation, Cluster: cluster, Level: 1, Window: o.window}, nil
}
