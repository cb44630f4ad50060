package tiering

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// ErrNoClaim says that a prefix holds no claim of any cluster. It is a [meta.ErrForeign].
var ErrNoClaim = meta.Errorf(meta.ErrForeign, "the bucket holds no claim")

// FindClaim finds this cluster's claim of the given generation and holds it, as [Store.Claim]
// does, but never writes. The error is a [meta.ErrForeign] if the prefix is not this
// cluster's, and [ErrNoClaim] if it is no cluster's.
func (s *Store) FindClaim(ctx context.Context, generation uint32) (Claimed, error) {
	claims, err := s.claimsWith(ctx, generation)
	if err != nil {
		return Claimed{}, err
	}
	top := newest(claims)
	if len(top) == 0 {
		return Claimed{}, meta.Errorf(ErrNoClaim, "bucket %s holds no claim of cluster %s", s.bucket.Location(), s.opt.Cluster)
	}
	for _, c := range top {
		if c.Cluster == s.opt.Cluster {
			continue
		}
		if slices.ContainsFunc(claims, func(c Claim) bool { return c.Cluster == s.opt.Cluster }) {
			return Claimed{}, meta.Errorf(meta.ErrForeign, "bucket %s is claimed by cluster %s (generation %d), which has replaced this cluster %s, as a restore does: "+
				"to use this broker in the new cluster, move its data directory aside and start it with an empty one", s.bucket.Location(), c.Cluster, c.Generation, s.opt.Cluster)
		}
		return Claimed{}, meta.Errorf(meta.ErrForeign, "bucket %s is claimed by cluster %s (generation %d), this is cluster %s: set --objects to this cluster's bucket",
			s.bucket.Location(), c.Cluster, c.Generation, s.opt.Cluster)
	}
	if top[0].Generation != generation || top[0].Released {
		return Claimed{}, meta.Errorf(meta.ErrForeign, "the claim on %s has generation %d and the catalog has %d: this catalog and this bucket do not belong together; put back a matching pair",
			s.bucket.Location(), top[0].Generation, generation)
	}
	return s.hold(top[0], claims, false), nil
}

// claimsWith is [Store.Claims], but asks for this cluster's claim of the given generation by
// its key if the listing omits it.
func (s *Store) claimsWith(ctx context.Context, generation uint32) ([]Claim, error) {
	claims, err := s.Claims(ctx)
	if err != nil || slices.ContainsFunc(claims, func(c Claim) bool { return c.Cluster == s.opt.Cluster && c.Generation == generation }) {
		return claims, err
	}
	own, err := s.loadClaim(ctx, generation, s.opt.Cluster)
	if errors.Is(err, bucket.ErrNotExist) {
		return claims, nil
	}
	if err != nil {
		return nil, err
	}
	claims = append(claims, own)
	slices.SortStableFunc(claims, func(a, b Claim) int { return cmp.Compare(a.Generation, b.Generation) })
	return claims, nil
}

func (s *Store) loadClaim(ctx context.Context, generation uint32, cluster meta.ClusterID) (Claim, error) {
	key := claimKey(generation, cluster)
	b, err := s.load(ctx, key)
	if err != nil {
		return Claim{}, err
	}
	c, err := decodeClaim(b)
	if err == nil && (c.Generation != generation || c.Cluster != cluster) {
		err = meta.Errorf(meta.ErrCorrupt, "it says generation %d of cluster %s", c.Generation, c.Cluster)
	}
	if err != nil {
		return Claim{}, s.damaged(&DamagedError{Key: key, Len: int64(len(b)), Err: err})
	}
	return c, nil
}
