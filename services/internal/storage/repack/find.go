package repack

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// cutsPerPack keeps a pack of cuts with the longest names below its limit.
const cutsPerPack = 20_000

// smallestSlice is about the least that a slice adds to a pack.
const smallestSlice = 512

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
		d.entries, d.err = r.opts.Store.PackIndex().LoadDirectory(ctx, ref)
		complete := true
		if damage := d.err; errors.Is(damage, meta.ErrCorrupt) && scan(ref) {
			scanning <- struct{}{}
			d.entries, complete, d.err = r.opts.Store.PackIndex().ScanPack(ctx, ref)
			<-scanning
			if d.err == nil && complete {
				r.report.repaired(ref.Key.String(), damage)
			}
		}
		ref.Slices, ref.Partial = len(d.entries), !complete
		d.ref = ref
	})
}

// foundLimit is after how many new slices a round leaves the other packs to the next. It grows with a very large
// index, because each round may write all of that again.
func (r *round) foundLimit() int {
	if r.rootless {
		return math.MaxInt // No later round would add a pack of an earlier generation to the root.
	}
	return max(r.sizes.found, indexedSlices(r.root)/32)
}

func indexedSlices(root *pack.Root) (n int) {
	for _, part := range root.Parts {
		n += part.Entries
	}
	return n
}

// findPacks reads the directories of the packs that the root does not know, the oldest uploads first. A pack that
// cannot be read, or an upload beyond the limit, is left for the next round, like one that the listing omits.
func (r *round) findPacks(ctx context.Context) error {
	refs := slices.DeleteFunc(r.unknown(), func(ref pack.Ref) bool { return !ref.Key.Kind.IsPack() })
	// A rewritten pack may hold cuts, and is verified by its number, so it never waits.
	uploaded := func(ref pack.Ref) bool { return ref.Key.Kind == pack.Uploaded }
	rewritten, err := r.readDirectories(ctx, slices.DeleteFunc(slices.Clone(refs), uploaded), func(pack.Ref) bool { return true })
	if err != nil {
		return err
	}
	for _, d := range rewritten {
		r.addFound(d)
	}
	refs = slices.DeleteFunc(refs, func(ref pack.Ref) bool { return !uploaded(ref) })
	left, largest := r.foundLimit(), 0
	for len(refs) > 0 && left > 0 {
		// The directories that are read together should not exceed the limit by much.
		n := 0
		for expected := 0; n < min(len(refs), parallel) && expected < left; n++ {
			expected += min(int(refs[n].Size/smallestSlice), cmp.Or(largest, r.sizes.window))
		}
		directories, err := r.readDirectories(ctx, refs[:n], func(pack.Ref) bool { return true })
		if err != nil {
			return err
		}
		for i := 0; i < n && left > 0; i++ {
			r.addFound(directories[i])
			count := len(directories[i].entries)
			refs, left, largest = refs[1:], left-count, max(largest, count)
		}
	}
	if len(refs) > 0 {
		r.behind, r.waitingSince = true, meta.Micros(refs[0].Key.Number)
	}
	return nil
}

func (r *round) addFound(d directory) {
	switch key := d.ref.Key; {
	case d.err == nil:
		if d.ref.Time = r.now; key.Kind == pack.Uploaded {
			d.ref.Time = min(r.now, meta.Micros(key.Number))
		}
		r.packs[key], r.found = d.ref, append(r.found, d.entries)
	case !errors.Is(d.err, errGone): // A stale listing shows packs that have been deleted.
		r.unreadable[key] = d.err
	}
}

// holdsCut reports whether the index has the cut of a lineage.
func (r *round) holdsCut(ctx context.Context, shard meta.ShardID, lineage meta.Lineage) (bool, error) {
	holds := func(entries []pack.Entry) bool {
		return slices.ContainsFunc(pack.Of(entries, shard), func(e pack.Entry) bool { return e.IsCut() && e.Lineage == lineage })
	}
	part := r.root.PartOf(shard)
	if held := slices.ContainsFunc(r.index.rebuilt, holds); held || part == nil {
		return held, nil
	}
	entries, err := r.loadPart(ctx, slices.Index(r.root.Parts, *part))
	return holds(slices.DeleteFunc(slices.Clone(pack.Of(entries, shard)), func(e pack.Entry) bool { return r.index.replaced[e.Pack] })), err
}

// storeCuts writes the catalog's cuts that the index lacks into packs, which count as found.
func (r *round) storeCuts(ctx context.Context) error {
	var content []*pack.Slice
	for _, cut := range r.state.Cuts {
		if held, err := r.holdsCut(ctx, cut.Shard, cut.Lineage); err != nil {
			return err
		} else if held {
			continue
		}
		s, err := pack.NewSlice(pack.Cut(cut.Shard, cut.Lineage, pack.MarkID{Lineage: cut.Continues.Lineage, Mark: cut.Continues.Mark}, cut.Continues.Next), nil, nil)
		if err != nil {
			return haltError{err}
		}
		content = append(content, s)
	}
	directories, err := r.putPacks(ctx, slices.Collect(slices.Chunk(content, cutsPerPack)))
	r.found = append(r.found, directories...)
	return err
}

// putPacks stores packs for the next root concurrently, and returns their directories in order.
func (r *round) putPacks(ctx context.Context, contents [][]*pack.Slice) ([][]pack.Entry, error) {
	refs, directories := make([]pack.Ref, len(contents)), make([][]pack.Entry, len(contents))
	for i := range refs {
		var err error
		if refs[i].Key, err = r.opts.Store.PackIndex().NewKey(pack.Rewritten, r.root.Number+1); err != nil {
			return nil, err
		}
	}
	puts, ctx := errgroup.WithContext(ctx)
	puts.SetLimit(uploads)
	for i, content := range contents {
		puts.Go(func() (err error) {
			refs[i], directories[i], err = r.opts.Store.PackIndex().PutPack(ctx, refs[i].Key, content)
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
	return directories, nil
}
