package repack

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// cutsPerPack keeps a pack of cuts with the longest names below its limit.
const cutsPerPack = 20_000

// errGone is the error for a pack that does not exist.
var errGone = bucket.ErrNotExist

// directory is what could be read of the slices of a pack.
type directory struct {
	ref     pack.Ref // with Slices and Partial set
	entries []pack.Entry
	err     error
}

// readDirectories reads the directories of packs. In the place of a damaged one it reads the
// slices' own headers, if scan allows that.
func (r *round) readDirectories(ctx context.Context, refs []pack.Ref, scan func(pack.Ref) bool) ([]directory, error) {
	out := make([]directory, len(refs))
	scanning := make(chan struct{}, 1) // A scan holds a whole pack in memory.
	return out, forEach(ctx, parallel, len(refs), func(i int) {
		d, ref := &out[i], refs[i]
		if listed, ok := r.listed[ref.Key]; ok {
			ref.Size = listed.Size
		}
		d.entries, d.err = r.opts.Store.LoadDirectory(ctx, ref)
		complete := true
		if damage := d.err; errors.Is(damage, meta.ErrCorrupt) && scan(ref) {
			scanning <- struct{}{}
			d.entries, complete, d.err = r.opts.Store.ScanPack(ctx, ref)
			<-scanning
			if d.err == nil && complete {
				r.report.repaired(ref.Key.String(), damage)
			}
		}
		ref.Slices, ref.Partial = len(d.entries), !complete
		d.ref = ref
	})
}

// findPacks returns the slices of the packs that the root does not know, and of those in which it
// has stored the catalog's cuts. A pack that cannot be read is left for the next round.
func (r *round) findPacks(ctx context.Context, x *index) (found []pack.Entry, err error) {
	refs := slices.DeleteFunc(r.unknown(), func(ref pack.Ref) bool { return !ref.Key.Kind.IsPack() })
	directories, err := r.readDirectories(ctx, refs, func(pack.Ref) bool { return true })
	if err != nil {
		return nil, err
	}
	for _, d := range directories {
		key := d.ref.Key
		switch {
		case d.err == nil:
			if d.ref.Time = r.now; key.Kind == pack.Uploaded {
				d.ref.Time = min(r.now, meta.Micros(key.Number))
			}
			r.packs[key], found = d.ref, append(found, d.entries...)
		case !errors.Is(d.err, errGone): // A stale listing shows packs that have been deleted.
			r.unreadable[key] = d.err
		}
	}
	cuts, err := r.storeCuts(ctx, x.entries)
	return append(found, cuts...), err
}

// storeCuts writes the catalog's cuts that the index lacks into packs, and returns their entries.
func (r *round) storeCuts(ctx context.Context, index []pack.Entry) ([]pack.Entry, error) {
	if len(r.state.Cuts) == 0 {
		return nil, nil
	}
	type lineage struct {
		shard meta.ShardID
		id    meta.Lineage
	}
	held := map[lineage]bool{}
	for i := range index {
		if e := &index[i]; e.IsCut() {
			held[lineage{e.Shard, e.Lineage}] = true
		}
	}
	var content []*pack.Slice
	for _, cut := range r.state.Cuts {
		if held[lineage{cut.Shard, cut.Lineage}] {
			continue
		}
		s, err := pack.NewSlice(pack.Cut(cut.Shard, cut.Lineage, pack.MarkID{Lineage: cut.Continues.Lineage, Mark: cut.Continues.Mark}, cut.Continues.Next), nil, nil)
		if err != nil {
			return nil, haltError{err}
		}
		content = append(content, s)
	}
	return r.putPacks(ctx, slices.Collect(slices.Chunk(content, cutsPerPack)))
}

// putPacks stores packs for the next root concurrently, and returns their directories in order.
func (r *round) putPacks(ctx context.Context, contents [][]*pack.Slice) ([]pack.Entry, error) {
	refs, directories := make([]pack.Ref, len(contents)), make([][]pack.Entry, len(contents))
	for i := range refs {
		var err error
		if refs[i].Key, err = r.opts.Store.NewPackKey(pack.Rewritten, r.root.Number+1); err != nil {
			return nil, err
		}
	}
	puts, ctx := errgroup.WithContext(ctx)
	puts.SetLimit(uploads)
	for i, content := range contents {
		puts.Go(func() (err error) {
			refs[i], directories[i], err = r.opts.Store.PutPack(ctx, refs[i].Key, content)
			r.report.written.Add(float64(refs[i].Size))
			return err
		})
	}
	if err := puts.Wait(); err != nil {
		return nil, err
	}
	for _, ref := range refs {
		r.packs[ref.Key] = ref
	}
	return slices.Concat(directories...), nil
}
