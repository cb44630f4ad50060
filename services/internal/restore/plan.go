package restore

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/control"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// Plan is what a restore found in the bucket and takes into the new cluster.
type Plan struct {
	Snapshots   []*tiering.Snapshot  // all in the bucket, oldest first
	Snapshot    *tiering.Snapshot    // the one whose settings apply; nil if there is none
	Archive     *tiering.Past        // the manifest of each shard, and the tombstones
	Restoration *control.Restoration // turns the snapshot and the manifests into catalog rows
	Streams     int                  // how many streams the rows describe

	store   *tiering.Store
	lineage meta.Lineage  // of the new cluster's shards
	cuts    []pack.Header // one for each shard row and each removed shard, if the bucket has shared objects
}

// Bytes returns the size of the archived records of all shards.
func (p *Plan) Bytes() (total int64) {
	for i := range p.Archive.Shards {
		total += int64(p.Archive.Shards[i].Bytes)
	}
	return total
}

// plan reads a bucket, and chooses the snapshot and the manifest of each shard.
func (r *restorer) plan(ctx context.Context, s *tiering.Store, generation uint32) (*Plan, error) {
	p := &Plan{store: s, lineage: meta.NewLineage(generation, 0)}
	var err error
	if p.Snapshots, err = s.Snapshots(ctx); err != nil {
		return nil, err
	}
	o := tiering.PastOptions{Include: r.includes, Known: r.ahead, AcceptLoss: r.AcceptLoss}
	if r.Snapshot == "" && len(p.Snapshots) > 0 {
		p.Snapshot = p.Snapshots[len(p.Snapshots)-1]
	}
	if r.Snapshot != "" {
		i := slices.IndexFunc(p.Snapshots, func(x *tiering.Snapshot) bool { return x.ID.Is(r.Snapshot) })
		if i < 0 {
			return nil, errNoSnapshot(r.Snapshot, p.Snapshots)
		}
		p.Snapshot = p.Snapshots[i]
	}
	if p.Snapshot != nil {
		if o.Expected, o.Deleted, err = p.shardEnds(ctx); err != nil {
			return nil, err
		}
		if r.Snapshot == "" {
			o.Written = func(id meta.ShardID) tiering.ManifestID { return o.Expected[id] }
		} else {
			o.Cut = func(id meta.ShardID) (tiering.ManifestID, bool) {
				end, ok := o.Expected[id]
				return end, ok
			}
		}
	}
	if o.Left, err = p.superseded(ctx); err != nil {
		return nil, err
	}
	if p.Archive, err = s.Past(ctx, o); err == nil && len(p.Archive.Losses) > 0 {
		// A cluster that still runs may have superseded and deleted what was just listed.
		o.Known = p.Archive
		p.Archive, err = s.Past(ctx, o)
	}
	if err != nil {
		return nil, err
	}
	p.Restoration = control.NewRestoration(p.Archive, generation, r.Snapshot != "")
	return p, nil
}

// rows makes the new catalog's rows and passes them to put in batches.
func (p *Plan) rows(ctx context.Context, include func(meta.StreamName) bool, put func(catalog.Export) error) error {
	counts := shardCounts{}
	take := func(e catalog.Export, err error) error {
		counts.add(e.Streams)
		for _, s := range e.Streams {
			if !s.Name.Internal() {
				p.Streams++
			}
		}
		if err != nil {
			return err
		}
		for i := 0; i < len(e.Shards) && p.Archive.Packs != nil; i++ {
			row := &e.Shards[i]
			p.cuts = append(p.cuts, pack.Cut(row.ID, row.Lineage, pack.MarkID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}, row.Base.Next))
		}
		return put(e)
	}
	if err := p.parts(ctx, func(e catalog.Export) error { return take(p.Restoration.Part(e, include)) }); err != nil {
		return err
	}
	if err := take(p.Restoration.Rest()); err != nil {
		return err
	}
	p.cutRemovedShards(counts)
	return nil
}
