package restore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/backend"
	"github.com/varve-io/varve/tiering"
)

// openSource opens the bucket to restore from, for reading only. It fails unless the bucket
// holds a cluster and the snapshot that was asked for. A restore calls it before it creates or
// claims anything.
func (r *restorer) openSource(ctx context.Context, now func() time.Time) (done func(), err error) {
	cfg := *r.Config
	cfg.Objects = r.From
	b := r.SourceBucket
	if b == nil {
		if b, err = backend.ReadBucket(ctx, &cfg); err != nil {
			return nil, err
		}
	}
	if r.source, err = tiering.New(tiering.Options{Bucket: b, Cluster: randomClusterID(), Now: now}); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	done = func() {
		_ = r.source.Close() // Nothing was written there.
		if r.SourceBucket == nil {
			_ = b.Close()
		}
	}
	if err := r.checkSource(ctx, r.source, b.Location()); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

func (r *restorer) checkSource(ctx context.Context, source *tiering.Store, location string) error {
	claims, err := source.Claims(ctx)
	if err != nil {
		return err
	}
	snaps, err := source.Snapshots(ctx)
	if err != nil {
		return err
	}
	if len(claims)+len(snaps) == 0 { // A lifecycle rule may have removed the claims.
		past, err := source.Past(ctx, tiering.PastOptions{AcceptLoss: r.AcceptLoss})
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
	if r.Snapshot != "" && !slices.ContainsFunc(snaps, func(s *tiering.Snapshot) bool { return s.ID.Is(r.Snapshot) }) {
		return errNoSnapshot(r.Snapshot, snaps)
	}
	return nil
}

func errNoSnapshot(id string, snaps []*tiering.Snapshot) error {
	if len(snaps) == 0 {
		return meta.Errorf(meta.ErrNotFound, "there is no snapshot %s in the bucket, which has no snapshots: restore without --snapshot", id)
	}
	ids := make([]string, len(snaps))
	for i, s := range snaps {
		ids[i] = s.ID.String()
	}
	return meta.Errorf(meta.ErrNotFound, "there is no snapshot %s in the bucket: choose one of %s", id, strings.Join(ids, ", "))
}
