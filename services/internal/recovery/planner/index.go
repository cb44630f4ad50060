package planner

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/spool"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// packSlices bounds the slices of a new pack, and partEntries about those of a new part of the index.
const packSlices, partEntries = 4096, 16384

// index is the entries of a root that is about to be written.
type index struct{ *spool.Sorter[pack.Entry] }

func newIndex(dir string) index {
	return index{spool.New(dir, func(a, b *pack.Entry) int { return a.Shard.Compare(b.Shard) })}
}

func (x index) add(entries []pack.Entry) {
	for _, e := range entries {
		x.Add(&e, len(e.Row))
	}
}

// put stores the parts of a root.
func (x index) put(ctx context.Context, to *tiering.Store, root *pack.Root) error {
	root.Parts = nil
	return x.Batches(partEntries, func(some []*pack.Entry) error {
		entries := make([]pack.Entry, len(some))
		for i, e := range some {
			entries[i] = *e
		}
		pack.Sort(entries)
		parts, err := to.PackIndex().PutParts(ctx, root.Number, entries)
		root.Parts = append(root.Parts, parts...)
		return err
	})
}

// cutsOf returns a cut for each shard of a restored stream. A shard that the stream gained after the snapshot
// gets one that continues nothing, so that it begins empty if the stream gains it again.
func (p *Plan) cutsOf(streams []*Stream) (cuts []pack.Entry) {
	for _, s := range streams {
		for i := 0; i < len(s.Shards) && s.Fate == restored; i++ {
			sh, parent := s.Shards[i], pack.MarkID{}
			if sh.Mark != 0 {
				parent = pack.MarkID(cmp.Or(sh.Chosen, sh.ID()))
			}
			cuts = append(cuts, pack.Entry{Header: pack.Cut(sh.Of, p.lineage(), parent, sh.NextOffset)})
		}
	}
	return cuts
}

// PublishCuts begins the new generation with a root that indexes the plan's packs, or the copied ones, and a cut
// for every restored shard. Readers find the slices of earlier lineages through those. If an interrupted restore
// has published that root, it must have the same cuts, or the error is a [meta.ErrConflict].
func (p *Plan) PublishCuts(ctx context.Context, to *tiering.Store, copied *Copied) error {
	x := newIndex(p.opts.Scratch)
	defer x.Close()
	// The old root's objects to delete are left out. The compactor finds them by its listing of all packs.
	root := &pack.Root{Generation: to.Ownership().Generation(), Number: tiering.FirstRoot, ID: uuid.New(), Time: meta.MicrosOf(time.Now())}
	published, err := to.PackIndex().HasRoot(ctx, root.Published())
	if published {
		err = p.compareCuts(ctx, to, root.Published(), x)
	} else if err == nil {
		err = p.putRoot(ctx, to, copied, root, x)
	}
	if err != nil {
		return err
	}
	return to.Ownership().PutMarker(ctx)
}

func (p *Plan) putRoot(ctx context.Context, to *tiering.Store, copied *Copied, root *pack.Root, x index) error {
	if root.Packs = slices.Clone(p.Packs.Refs); copied != nil {
		if err := copied.fill(x, root, false); err != nil {
			return err
		}
	}
	if err := p.batches(func(streams []*Stream) error {
		for i := 0; i < len(streams) && copied == nil; i++ {
			x.add(entriesOf(streams[i].Shards))
		}
		for cuts := range slices.Chunk(p.cutsOf(streams), packSlices) {
			ref, directory, err := putCuts(ctx, to, cuts)
			if err != nil {
				return err
			}
			root.Packs = append(root.Packs, ref)
			x.add(directory)
		}
		return nil
	}); err != nil {
		return err
	}
	slices.SortFunc(root.Packs, compareRefs)
	if err := x.put(ctx, to, root); err != nil {
		return err
	}
	return to.PackIndex().PutRoot(ctx, root)
}

func putCuts(ctx context.Context, to *tiering.Store, cuts []pack.Entry) (pack.Ref, []pack.Entry, error) {
	key, err := to.PackIndex().NewKey(pack.Rewritten, tiering.FirstRoot)
	content := make([]*pack.Slice, len(cuts))
	for i := 0; i < len(cuts) && err == nil; i++ {
		content[i], err = pack.NewSlice(cuts[i].Header, nil, nil)
	}
	if err != nil {
		return pack.Ref{}, nil, err
	}
	return to.PackIndex().PutPack(ctx, key, content)
}

func (p *Plan) compareCuts(ctx context.Context, to *tiering.Store, id pack.RootID, x index) error {
	root, err := to.PackIndex().LoadRoot(ctx, id)
	for i := 0; err == nil && i < len(root.Parts); i++ {
		var entries []pack.Entry
		entries, err = to.PackIndex().LoadPart(ctx, root.Parts[i])
		x.add(slices.DeleteFunc(entries, func(e pack.Entry) bool { return e.Lineage != p.lineage() }))
	}
	err = cmp.Or(err, p.batches(func(streams []*Stream) error {
		x.add(p.cutsOf(streams))
		return nil
	}))
	return cmp.Or(err, x.Batches(1, func(cuts []*pack.Entry) error { // The published cut of a shard comes first.
		if first := cuts[0]; first.Pack.IsZero() || first.Parent != cuts[len(cuts)-1].Parent {
			return meta.Errorf(meta.ErrConflict, "the interrupted restore had made another choice for shard %s: "+
				"repeat it with the same flags, or start again with an empty data directory", first.Shard)
		}
		return nil
	}))
}

func compareRefs(a, b pack.Ref) int { return a.Key.Compare(b.Key) }
