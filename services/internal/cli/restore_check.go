package cli

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// openSource opens the bucket to restore from, for reading only. It fails unless the bucket
// holds a cluster and the snapshot that was asked for. A restore calls it before it creates or
// claims anything.
func (r *restoring) openSource(ctx context.Context, n *node, from string) (source *tiering.Store, done func(), err error) {
	cfg := *n.cfg
	cfg.Objects = from
	b, err := readBucket(ctx, &cfg)
	if err != nil {
		return nil, nil, err
	}
	if source, err = tiering.New(tiering.Options{Bucket: b, Cluster: nobody(), Now: n.now}); err != nil {
		return nil, nil, errors.Join(err, b.Close())
	}
	done = func() {
		_ = source.Close() // nothing was written there
		_ = b.Close()
	}
	if err := r.checkSource(ctx, source, b.Location()); err != nil {
		done()
		return nil, nil, err
	}
	return source, done, nil
}

func (r *restoring) checkSource(ctx context.Context, source *tiering.Store, location string) error {
	claims, err := source.Claims(ctx)
	if err != nil {
		return err
	}
	snaps, err := source.Snapshots(ctx)
	if err != nil {
		return err
	}
	if len(claims)+len(snaps) == 0 { // a lifecycle rule may have removed the claims
		past, err := source.Past(ctx, tiering.PastOptions{})
		if err != nil {
			return err
		}
		if len(past.Shards) == 0 {
			return meta.Errorf(meta.ErrNotFound, "bucket %s holds no cluster, and nothing was created: set --from to the --objects of the old cluster, with its prefix, and check that its volume is mounted", location)
		}
	}
	if r.used, err = usedGeneration(ctx, source, snaps, len(claims) > 0); err != nil {
		return err
	}
	if r.snapshot != "" && !slices.ContainsFunc(snaps, func(s *tiering.Snapshot) bool { return s.ID.Is(r.snapshot) }) {
		return errNoSnapshot(r.snapshot, snaps)
	}
	return nil
}

func errNoSnapshot(id string, snaps []*tiering.Snapshot) error {
	return meta.Errorf(meta.ErrNotFound, "there is no snapshot %s in the bucket: %s", id, names(snaps))
}
