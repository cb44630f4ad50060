package streamapi

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// This file lets a purge reach a source that a restore has lost. Its copies can reach the bucket before its creation
// does, and the catalog then knows nothing of its incarnation.

// coverLostSource prepares the purge of a name that may have had such a source. It raises the name's tombstone to the
// present, which is above every earlier incarnation. It reports true if the name had no tombstone before.
func (s Streams) coverLostSource(ctx context.Context, n meta.StreamName, want meta.Incarnation) (unknown bool, _ error) {
	if want != 0 {
		return false, nil
	}
	possible, err := s.mayBeLostSource(ctx, n)
	if err != nil || !possible {
		return false, err
	}
	before, err := s.unfold(ctx, n, func() (meta.Incarnation, error) { return s.foldedTombstone(ctx, n) })
	if err != nil {
		return false, err
	}
	err = s.catalog.Tombstones().Raise(ctx, meta.Tombstone{Stream: n, Through: meta.Incarnation(s.broker.Clock().LikelyTime())})
	if errors.Is(err, meta.ErrExists) { // The purge of the new stream covers the earlier ones.
		return false, nil
	}
	return before.Through == 0, err
}

// mayBeLostSource reports whether a restored cluster has no stream of a name, and a feed that may have copies of one.
func (s Streams) mayBeLostSource(ctx context.Context, n meta.StreamName) (bool, error) {
	cluster, err := s.catalog.Cluster(ctx)
	if err != nil || cluster.Generation <= 1 {
		return false, err
	}
	if _, err := s.catalog.Stream(ctx, n); !errors.Is(err, meta.ErrNotFound) {
		return false, err
	}
	feeds, err := s.feeds.FeedsWithCopies(ctx, n.Namespace, n.Name)
	if err != nil || len(feeds) == 0 {
		return false, err
	}
	// A left-out stream has a purge of its own, and a tombstone would prevent its adoption.
	leftOut, err := s.catalog.LeftOutStreams().List(ctx)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(leftOut, func(l catalog.LeftOut) bool { return l.Name == n }), nil
}
