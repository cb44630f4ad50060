package restore

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/node/backend"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/wal/vfs"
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
	// Export, together with DryRun, writes the records that earlier restores have left behind in the bucket and in
	// the logs to the data directory.
	Export bool
	// AcceptLoss restores what is left if archived records are missing from the bucket.
	AcceptLoss bool
	// Deep reads every record.
	Deep bool
	// Logs are the data directories of old brokers, from which unarchived records are taken.
	Logs []LogDir
	// LogReplicas is how many replicas the old cluster kept of a shard. If it is 0, the bucket says.
	LogReplicas int

	// KV, Bucket and SourceBucket, if set, replace the catalog and the bucket that Config names,
	// and the bucket that From names. The caller closes them.
	KV                   kvstore.KV
	Bucket, SourceBucket bucket.Bucket
	// SurvivingBucket, if set, replaces the bucket from which a backup copy says that it was made.
	SurvivingBucket bucket.Bucket

	// Confirm, if set, is told why the bucket may be in use, before it is taken over. An error ends the restore.
	Confirm func(warning string) error
	// Copying, if set, is called before objects are copied. It returns a function that is told
	// how many of the total bytes are done, and one that is called when the copy has ended.
	Copying func(total int64) (progress func(done int64), end func())
}

// LogDir is a data directory. FS is nil for one on this machine.
type LogDir struct {
	FS  vfs.FS
	Dir string
}

// Plan is what a restore takes into the new cluster.
type Plan = planner.Plan

// Result is what a restore has done, or would do. The caller closes it.
type Result struct {
	*Plan
	// Steps are left for the operator. A dry run has none.
	Steps []string
	// Matched has the elements of Include that select a stream of the bucket.
	Matched map[string]bool
	// Exported counts the records in [ExportFile].
	Exported uint64
	// ShutDown says that the bucket shows that all brokers of the old cluster have shut down.
	ShutDown bool
}

// includes reports whether a stream is to be restored.
func (r *restorer) includes(name meta.StreamName) bool {
	included := len(r.Include) == 0
	for _, i := range r.Include {
		namespace, stream, _ := strings.Cut(i, "/")
		if i == name.Namespace || i == name.String() || name.BelongsTo(meta.StreamName{Namespace: namespace, Name: stream}) {
			included, r.matched[i] = true, true
		}
	}
	return included
}

func (o *Options) goal() planner.Goal {
	switch {
	case o.Export:
		return planner.ToExport
	case o.DryRun:
		return planner.ToVerify
	case o.Copy:
		return planner.ToMove
	}
	return planner.ToRestore
}

// restorer is the state of one restore.
type restorer struct {
	Options
	target   *backend.Backend
	source   *tiering.Store // on From, for reading only
	old      oldLogs
	matched  map[string]bool
	planning planner.Options
	level    uint16 // the bucket's format level
	used     uint32 // the highest generation that the objects in From are known to have
	shutDown bool   // see [Result.ShutDown]
	// belowHistory says that the last cluster that ran was below format level 4, even if an unused restore has raised the bucket since.
	belowHistory bool
}

// Run restores into the catalog that o.Config names.
func Run(ctx context.Context, o Options) (_ *Result, err error) {
	group := run.NewGroup(context.WithoutCancel(ctx))
	now := o.Config.Clock(group)
	r := &restorer{Options: o, matched: map[string]bool{}, target: backend.New(backend.Options{
		Config: o.Config, Logger: o.Logger, Registry: prometheus.NewRegistry(), Group: group, Now: now, ShortLog: true, KV: o.KV, Bucket: o.Bucket,
	})}
	defer func() {
		group.Stop()
		err = errors.Join(err, group.Wait(), r.target.Close())
	}()
	r.planning = planner.Options{Goal: o.goal(), Snapshot: o.Snapshot, Include: r.includes, AcceptLoss: o.AcceptLoss, Scratch: o.Config.Data}
	if o.Deep {
		r.planning.Deep = func(meta.ShardID) bool { return true }
	}
	closeLogs, err := r.openLogs(ctx)
	if err != nil {
		return nil, err
	}
	defer closeLogs()
	closeSource, err := r.openSource(ctx, now)
	if err != nil {
		return nil, err
	}
	defer closeSource()
	if err := r.checkOwner(ctx); err != nil {
		return nil, err
	}
	closeSurvivor, err := r.openSurvivor(ctx)
	if err != nil {
		return nil, err
	}
	defer closeSurvivor()
	if !o.DryRun {
		return r.restore(ctx)
	}
	plan, err := r.plan(ctx, r.source)
	if err != nil {
		return nil, err
	}
	res := &Result{Plan: plan, Matched: r.matched, ShutDown: r.shutDown}
	return res, r.export(ctx, res)
}

func (r *restorer) restore(ctx context.Context) (_ *Result, err error) {
	cluster, err := r.openTarget(ctx)
	if err != nil {
		return nil, err
	}
	t := r.target
	r.planning.Lineage = cluster.FirstLineage()
	if r.planning.Resumed, err = t.Catalog.Restore().Wrote(ctx); err != nil {
		return nil, err
	}
	defer r.closeRehearsal()
	if err := r.claim(ctx, cluster); err != nil {
		return nil, err
	}
	plan, copied, err := r.planAndCopy(ctx)
	if err != nil {
		return nil, err
	}
	defer func() {
		if copied != nil {
			copied.Close()
		}
		if err != nil {
			plan.Close()
		}
	}()
	res := &Result{Plan: plan, Matched: r.matched, ShutDown: r.shutDown}
	if err := r.export(ctx, res); err != nil {
		return nil, err
	}
	if err := r.fillCatalog(ctx, plan, copied); err != nil {
		return nil, err
	}
	if res.Steps, err = planner.Steps(ctx, t.Catalog); err != nil {
		return nil, err
	}
	res.Steps = slices.Concat(r.repeatSteps(), r.revocationSteps(plan), plan.GroupSteps(), res.Steps)
	if plan.Snapshot == nil && plan.Journal.Generation == 0 {
		r.Logger.Info("the bucket has no snapshot: namespaces have the default settings, and streams without archived records were not restored")
	}
	if err := t.Catalog.Restore().Finish(ctx); err != nil {
		return nil, err
	}
	r.Logger.Info("restored", "streams", plan.Streams, "deleted names", plan.DeletedStreams, "cluster", cluster.ID.String())
	return res, nil
}

// repeatSteps names the changes that the old cluster may have applied without the bucket. The logs do not hold them.
func (r *restorer) repeatSteps() []string {
	if r.shutDown {
		return nil
	}
	return []string{"repeat the deletes, purges and token revocations that had failed or had warned of a restore, before clients connect; " +
		"a restore undoes those that the bucket had not recorded, even with --logs"}
}

// revocationSteps covers a bucket below format level 4, which has tokens only in its snapshots.
func (r *restorer) revocationSteps(plan *Plan) []string {
	recorded := plan.Journal.HasTokens() && !r.belowHistory
	if plan.Exact || recorded {
		return nil
	}
	return []string{"revoke again every token that was revoked after the newest snapshot, also if that had succeeded; this bucket did not record revocations"}
}

// planAndCopy returns the plan once the new cluster's bucket has all of its objects, and the copy if there is one.
func (r *restorer) planAndCopy(ctx context.Context) (*Plan, *planner.Copied, error) {
	if r.Copy {
		return planner.Copy(ctx, r.source, r.target.Store, r.planning, planner.Copying{Begin: r.Copying}, r.accept)
	}
	plan, err := r.plan(ctx, r.target.Store)
	return plan, nil, err
}

func (r *restorer) plan(ctx context.Context, store *tiering.Store) (*Plan, error) {
	plan, err := planner.Read(ctx, store, r.planning)
	r.closeRehearsal()
	if err != nil {
		return nil, err
	}
	if err := r.accept(plan); err != nil {
		plan.Close()
		return nil, err
	}
	return plan, nil
}

// accept refuses a plan with losses that the operator has not accepted, or with objects that the new
// cluster would take for its own.
func (r *restorer) accept(p *Plan) error {
	if generation := r.planning.Lineage.Generation(); generation != 0 && p.Newest >= generation {
		return meta.Errorf(meta.ErrForeign, "objects of generation %d were written by a cluster whose claim the bucket did not list: start again with an empty data directory", p.Newest)
	}
	p.Notices = append(p.Notices, r.old.notices...)
	if p.SupersedesLogs() && !r.Export {
		p.Notices = append(p.Notices, "a later cluster has written to the bucket, so the records in the logs are only exported")
	}
	if r.AcceptLoss {
		return nil
	}
	return p.LossError("archived data is missing from the bucket: put the objects back and run the command again, or add --accept-loss to restore what is left")
}

// rehearse finds the reasons to refuse a restore in place while the bucket still has its owner. The plan must be made
// again after the claim, because that owner may still write and delete, but most manifests will be the same.
func (r *restorer) rehearse(ctx context.Context) error {
	o := r.planning
	o.Goal = planner.ToVerify
	plan, err := planner.Read(ctx, r.source, o)
	if err != nil {
		return err
	}
	r.planning.Known = plan
	return r.accept(plan)
}

// closeRehearsal frees the plan that rehearse has made.
func (r *restorer) closeRehearsal() {
	if known := r.planning.Known; known != nil {
		known.Close()
		r.planning.Known = nil
	}
}
