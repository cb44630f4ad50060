package restore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/backend"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/planner"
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

func (r *restorer) checkSource(ctx context.Context, store *tiering.Store, location string) error {
	source, err := planner.ReadSource(ctx, store, journal.AllGenerations)
	if err != nil {
		return err
	}
	packed, err := store.PackIndex().NewestGeneration(ctx)
	if err != nil {
		return err
	}
	// The new cluster's generation must be higher, even if a listing omits the claims.
	r.level, r.used = source.Level, max(packed, source.Journal.Generation)
	if packed > 0 {
		r.level = max(r.level, tiering.MarkerLevel)
	}
	for _, s := range source.Snapshots {
		r.used = max(r.used, s.ID.Generation)
	}
	if len(source.Claims) == 0 { // A lifecycle rule may have removed them.
		plan, err := planner.Read(ctx, store, planner.Options{AcceptLoss: r.AcceptLoss})
		if err != nil {
			return err
		}
		plan.Close()
		if r.used = max(r.used, plan.Newest); plan.Streams == 0 && len(source.Snapshots) == 0 {
			return meta.Errorf(meta.ErrNotFound, "bucket %s holds no cluster, and nothing was created: set --from to the --objects of the old cluster, with its prefix, and check that its volume is mounted", location)
		}
	}
	if r.Snapshot != "" {
		if _, err := source.Find(r.Snapshot); err != nil {
			return err
		}
	}
	if err := source.Supported(backend.Features(r.Config)); err != nil {
		return err
	}
	// After a restore into another bucket, only timelines relate the logs to it. That is enough for an export.
	if r.old.claimed, err = r.old.generation(&source); err != nil && !r.Export {
		return err
	} else if err != nil {
		r.old.notices = append(r.old.notices, err.Error()+"; unless this bucket was restored from that cluster with --into, these are the wrong logs")
	}
	j := source.Journal
	if r.old.claimed != 0 && r.old.claimed < j.Generation { // A later cluster may have had another number of replicas.
		if j, err = journal.Verify(ctx, journal.In(store.Bucket()), r.old.claimed+1); err != nil {
			return err
		}
	}
	r.planning.Logs = len(r.old.logs)
	r.planning.Replicas = cmp.Or(r.LogReplicas, int(j.Replicas), assumedReplicas)
	r.planning.Tails = r.old.tails(r.planning.Replicas)
	return nil
}
