package backup

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// CopyOptions configure [Copy]. From and To are required, and either Cluster or Snapshot.
type CopyOptions struct {
	From, To bucket.Bucket
	// Cluster takes a snapshot for the copy, which is deleted afterwards. ID is its id.
	Cluster *sdk.Client
	ID      meta.ClusterID
	// Snapshot is the id of an existing snapshot to copy instead.
	Snapshot string
	// AcceptLoss completes the copy even if objects of the source are damaged, or the target would no longer be atomic.
	AcceptLoss bool
	// Deep reads all that the target has already, and sends the damaged objects again.
	Deep bool
	// Begin is [planner.Copying.Begin].
	Begin func(total int64) (progress func(done int64), end func())
	// Retrying, unless it is nil, is told why another snapshot will be taken.
	Retrying func(why string)
}

// Copied describes a finished copy.
type Copied struct {
	*planner.Plan
	// Objects and Bytes count all that was sent to the target, and Deleted the objects that were removed there.
	Objects, Bytes, Deleted int64
}

// cleanupTimeout bounds the end of a run, which also follows a failure or an interruption.
const cleanupTimeout = 10 * time.Second

// noCache suits a copy, which reads each object once.
const noCache = -1

// copyRun is one call of [Copy].
type copyRun struct {
	CopyOptions
	fence
	from *tiering.Store
}

// Copy brings the target up to a snapshot of the source.
func Copy(ctx context.Context, o CopyOptions) (*Copied, error) {
	from, err := tiering.New(tiering.Options{Bucket: o.From, Cluster: planner.CopyID(meta.ClusterID{}), CacheBytes: noCache})
	if err != nil {
		return nil, err
	}
	defer func() { _ = from.Close() }()
	r := &copyRun{CopyOptions: o, from: from}
	r.source = o.From.Location()
	owner, err := r.identify(ctx)
	if err != nil {
		return nil, err
	}
	target := &counting{Bucket: o.To}
	if r.to, err = tiering.New(tiering.Options{Bucket: target, Cluster: planner.CopyID(owner.Cluster), CacheBytes: noCache}); err != nil {
		return nil, err
	}
	defer func() { _ = r.to.Close() }()
	if err := r.claim(ctx, owner); err != nil {
		return nil, err
	}
	done, err := r.run(ctx)
	if err != nil {
		return nil, err
	}
	done.Objects, done.Bytes = target.objects.Load(), target.bytes.Load()
	return done, nil
}

// identify returns the cluster, the generation and the format level of the snapshot that will be copied.
func (r *copyRun) identify(ctx context.Context) (owner tiering.Claim, _ error) {
	source, err := planner.ReadSource(ctx, r.from, journal.AllGenerations)
	if err == nil {
		err = source.Supported(catalog.KnownFeatures())
	}
	if err != nil {
		return owner, err
	}
	if n := len(source.Claims); n > 0 {
		owner = source.Claims[n-1]
	}
	if r.Snapshot != "" {
		snap, err := source.Find(r.Snapshot)
		if err != nil {
			return owner, err
		}
		owner.Cluster, owner.Generation = snap.Cluster, snap.ID.Generation
	} else if owner.Cluster != r.ID {
		return owner, meta.Errorf(meta.ErrForeign, "bucket %s does not belong to cluster %s: give its bucket with --from", r.From.Location(), r.ID)
	}
	// The level keeps earlier releases from restoring the objects of an unfinished run.
	if owner.Level = source.Level; owner.Level < catalog.KnownFeatures()[catalog.FeatureRecovery] {
		return owner, meta.Invalidf("bucket %s has format level %d, which is too old for a backup copy: upgrade its cluster first", r.From.Location(), owner.Level)
	}
	return owner, nil
}

// claim takes an empty target, or finds that it holds a copy of the same cluster.
func (r *copyRun) claim(ctx context.Context, owner tiering.Claim) error {
	claims, err := r.to.Ownership().Claims(ctx)
	if err != nil {
		return err
	}
	for _, c := range claims {
		if c.Cluster == owner.Cluster {
			return meta.Errorf(meta.ErrForeign, "bucket %s is the cluster's own bucket, or a plain copy of it: give --to an empty prefix", r.To.Location())
		} else if c.Cluster != planner.CopyID(owner.Cluster) {
			return meta.Errorf(meta.ErrForeign, "bucket %s holds another cluster or its copy, and nothing was changed: give --to an empty prefix", r.To.Location())
		}
	}
	if len(claims) == 0 {
		for info, err := range r.To.List(ctx, "", "") {
			return cmp.Or(err, meta.Errorf(meta.ErrForeign, "bucket %s holds %q but no copy, and nothing was changed: give --to an empty prefix", r.To.Location(), info.Key))
		}
	}
	_, err = r.to.Ownership().Claim(ctx, tiering.ClaimOptions{Level: owner.Level, Least: owner.Generation})
	return err
}

func (r *copyRun) run(ctx context.Context) (_ *Copied, err error) {
	if err := r.begin(ctx, r.To); err != nil {
		return nil, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		// After a failure here, the next run does the same.
		_ = r.deleteSnapshot(ctx)
		r.note.Running = false
		_ = r.guarded(ctx, r.advance)
	}()
	if r.Snapshot != "" {
		return r.copySnapshot(ctx, r.Snapshot)
	}
	if err := r.takeSnapshot(ctx); err != nil {
		return nil, err
	}
	return r.copySnapshot(ctx, r.note.Snapshot)
}

func (r *copyRun) copySnapshot(ctx context.Context, id string) (*Copied, error) {
	target, err := planner.ReadSource(ctx, r.to, 0)
	if err != nil {
		return nil, err
	}
	accept := func(p *planner.Plan) error {
		if n := len(target.Snapshots); n > 0 && target.Snapshots[n-1].ID.Compare(p.Snapshot.ID) > 0 {
			return meta.Errorf(meta.ErrConflict, "the target has snapshot %s, which is newer than %s: copy to an empty prefix", target.Snapshots[n-1].ID, id)
		}
		if len(p.Losses) > 0 && !r.AcceptLoss {
			return p.LossError("the source is damaged or incomplete, so the target keeps its snapshot: see `varve cluster status`, or add --accept-loss to copy what is left")
		}
		if n := len(target.Snapshots); n > 0 && !target.Snapshots[n-1].NotAtomic && p.Snapshot.NotAtomic && !r.AcceptLoss {
			return fmt.Errorf("snapshot %s is not atomic, so the target keeps snapshot %s, which is: copy a new snapshot, or add --accept-loss", id, target.Snapshots[n-1].ID)
		}
		if len(p.Damage) == 0 {
			return nil
		}
		r.note.Corrupt = true
		return r.guarded(ctx, r.advance)
	}
	planning := planner.Options{Goal: planner.ToBackUp, Snapshot: id, AcceptLoss: r.AcceptLoss}
	copying := planner.Copying{Deep: r.Deep || r.note.Corrupt, Begin: r.Begin}
	p, copied, err := planner.Copy(ctx, r.from, r.to, planning, copying, accept)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	defer copied.Close()
	if err := p.EachLeftOut(func(l *catalog.LeftOut) {
		if !l.Discarded {
			p.Notices = append(p.Notices, "stream "+l.Name.String()+" is not copied, because a restore left it out")
		}
	}); err != nil {
		return nil, err
	}
	if r.unconditional {
		p.Notices = append(p.Notices, "the target ignores or refuses conditional writes, so this copy waited "+fenceWindow.String()+" for other copies")
	}
	deleted, err := r.commit(ctx, p, copied)
	r.note.Corrupt = r.note.Corrupt && (err != nil || len(copied.Damaged) > 0)
	return &Copied{Plan: p, Deleted: int64(deleted)}, err
}

// counting counts what is stored in a bucket.
type counting struct {
	bucket.Bucket
	objects, bytes atomic.Int64
}

func (c *counting) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	info, err := c.Bucket.Put(ctx, key, body, o)
	if err == nil {
		c.objects.Add(1)
		c.bytes.Add(info.Size)
	}
	return info, err
}
