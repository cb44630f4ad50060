package restore

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/backend"
	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// Options say what to restore, and where. Config, Logger and From are required.
type Options struct {
	Config *run.Config // of the new cluster's first broker
	Logger *slog.Logger

	// From is the URL of the old cluster's bucket.
	From string
	// Copy says that Config names another bucket, into which the objects are copied.
	Copy bool
	// Snapshot is the id of the snapshot to return to. If it is empty, the settings are those of
	// the newest snapshot, and each stream has all of its archived records.
	Snapshot string
	// Include lists the namespaces and streams to restore. If it is empty, all are restored.
	Include []string
	// DryRun only reads the bucket.
	DryRun bool
	// AcceptLoss restores what is left if archived records are missing from the bucket.
	AcceptLoss bool

	// KV, Bucket and SourceBucket, if set, replace the catalog and the bucket that Config names,
	// and the bucket that From names. The caller closes them.
	KV                   catalog.KV
	Bucket, SourceBucket bucket.Bucket

	// Copying, if set, is called before objects are copied. It returns a function that is told
	// how many of the total bytes are done, and one that is called when the copy has ended.
	Copying func(plan *Plan, total int64) (progress func(done int64), end func())
}

// includes reports whether a stream is to be restored.
func (o *Options) includes(name meta.StreamName) bool {
	return len(o.Include) == 0 || slices.ContainsFunc(o.Include, func(i string) bool {
		namespace, stream, _ := strings.Cut(i, "/")
		return i == name.Namespace || i == name.String() || name.BelongsTo(meta.StreamName{Namespace: namespace, Name: stream})
	})
}

// restorer is the state of one restore.
type restorer struct {
	Options
	target *backend.Backend
	source *tiering.Store // on From, for reading only
	ahead  *tiering.Past  // the manifests that were read during the wait for old deletes
	used   uint32         // the highest generation that the objects in From are known to have
}

// Run restores into the catalog that o.Config names, and returns the plan that it carried out.
func Run(ctx context.Context, o Options) (_ *Plan, err error) {
	group := run.NewGroup(context.WithoutCancel(ctx))
	now := o.Config.Clock(group)
	r := &restorer{Options: o, target: backend.New(backend.Options{
		Config: o.Config, Logger: o.Logger, Registry: prometheus.NewRegistry(), Group: group, Now: now, ShortLog: true, KV: o.KV, Bucket: o.Bucket,
	})}
	defer func() {
		group.Stop()
		err = errors.Join(err, group.Wait(), r.target.Close())
	}()
	closeSource, err := r.openSource(ctx, now)
	if err != nil {
		return nil, err
	}
	defer closeSource()
	if o.DryRun {
		plan, err := r.plan(ctx, r.source, 1)
		if err == nil {
			err = r.checkLosses(plan)
		}
		if err != nil {
			return nil, err
		}
		return plan, plan.rows(ctx, r.includes, func(catalog.Export) error { return nil })
	}
	cluster, err := r.openTarget(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.claim(ctx, cluster); err != nil {
		return nil, err
	}
	var plan *Plan
	if o.Copy {
		plan, err = r.copyObjects(ctx, cluster.Generation)
	} else {
		plan, err = r.plan(ctx, r.target.Store, cluster.Generation)
	}
	if err == nil {
		err = r.checkLosses(plan)
	}
	if err != nil {
		return nil, err
	}
	if err := plan.checkGeneration(cluster.Generation); err != nil {
		return nil, err
	}
	if err := r.fillCatalog(ctx, plan); err != nil {
		return nil, err
	}
	if plan.Snapshot == nil {
		o.Logger.Info("the bucket has no snapshot: namespaces have the default settings, and streams without archived records were not restored")
	}
	o.Logger.Info("restored", "streams", plan.Streams, "deleted names", len(plan.Archive.Tombstones), "cluster", cluster.ID.String())
	return plan, nil
}

// claim makes the new cluster the owner of its bucket, and waits until no delete of the previous
// owner can still arrive.
func (r *restorer) claim(ctx context.Context, cluster catalog.Cluster) error {
	t := r.target
	claimed, err := t.Store.Claim(ctx, tiering.ClaimOptions{Level: cluster.Level, Takeover: !r.Copy, Least: cluster.Generation})
	if err != nil {
		return err
	}
	if claimed.Generation != cluster.Generation {
		return meta.Errorf(meta.ErrForeign, "another cluster claimed %s while this restore was interrupted: start again with an empty data directory", t.Bucket.Location())
	}
	t.Bucket.Admit()
	if err := t.Catalog.NoteClaimed(ctx, t.Bucket.Location()); err != nil || claimed.Wait <= 0 {
		return err
	}
	r.Logger.Info("the bucket is claimed; waiting for deletes that the previous cluster may have started", "wait", claimed.Wait)
	began := time.Now()
	if !r.Copy {
		// Most manifests will be the same after the wait. An error here is ignored, because the
		// plan that is made afterwards reports it.
		if plan, err := r.plan(ctx, t.Store, claimed.Generation); err == nil {
			r.ahead = plan.Archive
		}
	}
	run.Sleep(ctx, claimed.Wait-time.Since(began))
	return context.Cause(ctx)
}
