package repack

import (
	"context"
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// sizes bound the entries that a round has in memory.
type sizes struct {
	part   int // the bytes of an index part
	window int // the slices that a window has beside those of its part
	found  int // the new slices that one round indexes; see foundLimit
}

func defaultSizes() sizes { return sizes{part: pack.PartSize, window: 8 << 10, found: 48 << 10} }

// window is the shards from one up to the first of the next window. Their indexed slices are in one part.
type window struct {
	first   meta.ShardID
	part    int
	facts   facts
	deleted bool // a tombstone covers some of its shards
	stale   bool // a rewrite has read some of its slices since its sums were taken
}

// divide makes a window of each part, and further ones where there are many other slices. A part also takes
// the new shards between itself and the next, so that they make no tiny part.
func (r *round) divide() {
	firsts, parts := []meta.ShardID{{}}, r.root.Parts
	for i := 1; i < len(parts); i++ {
		firsts = append(firsts, parts[i].First)
	}
	var others []*pack.Entry
	for _, directory := range slices.Concat(r.found, r.index.rebuilt) {
		for i := range directory {
			others = append(others, &directory[i])
		}
	}
	slices.SortFunc(others, func(a, b *pack.Entry) int { return a.Shard.Compare(b.Shard) })
	for i := r.sizes.window; i < len(others); i += r.sizes.window {
		firsts = append(firsts, others[i].Shard)
	}
	slices.SortFunc(firsts, meta.ShardID.Compare)
	part := 0
	for _, first := range slices.Compact(firsts) {
		if part+1 < len(parts) && parts[part+1].First == first {
			part++
		}
		r.windows = append(r.windows, window{first: first, part: part})
	}
}

// windowOf returns the number of a shard's window.
func (r *round) windowOf(id meta.ShardID) int {
	return sort.Search(len(r.windows), func(i int) bool { return r.windows[i].first.Compare(id) > 0 }) - 1
}

// within returns a window's share of sorted entries.
func (r *round) within(i int, entries []pack.Entry) []pack.Entry {
	begin := func(i int) int {
		if i == len(r.windows) {
			return len(entries)
		}
		return sort.Search(len(entries), func(j int) bool { return entries[j].Shard.Compare(r.windows[i].first) >= 0 })
	}
	return entries[begin(i):begin(i+1)]
}

// gather returns a copy of a window's share of directories.
func (r *round) gather(i int, directories [][]pack.Entry) []pack.Entry {
	shares := make([][]pack.Entry, len(directories))
	for j, directory := range directories {
		shares[j] = r.within(i, directory)
	}
	return slices.Concat(shares...)
}

// slicesOf returns the round's input with the slices of a window. Its index is read-only.
func (r *round) slicesOf(ctx context.Context, i int) (plan.Input, error) {
	in := r.in
	entries, err := r.loadPart(ctx, r.windows[i].part)
	in.Index, in.Found = r.within(i, entries), r.gather(i, r.found)
	if x := &r.index; len(x.rebuilt) > 0 {
		in.Index = slices.DeleteFunc(slices.Clone(in.Index), func(e pack.Entry) bool { return x.replaced[e.Pack] })
		in.Index = append(in.Index, r.gather(i, x.rebuilt)...)
		pack.Sort(in.Index)
	}
	return in, err
}

// shardsOf returns the shards of an input in order.
func shardsOf(in *plan.Input) []meta.ShardID {
	shards := make([]meta.ShardID, 0, len(in.Index)+len(in.Found))
	eachEntry(in, func(e *pack.Entry) { shards = append(shards, e.Shard) })
	slices.SortFunc(shards, meta.ShardID.Compare)
	return slices.Compact(shards)
}

// examine is the first pass over the windows. It asks the catalog and the snapshots about every shard.
func (r *round) examine(ctx context.Context, audit bool) error {
	r.divide()
	r.totals = plan.NewTotals(r.in, len(r.windows))
	for i := range r.windows {
		in, err := r.slicesOf(ctx, i)
		if err != nil {
			return err
		}
		shards := shardsOf(&in)
		if err := r.readFacts(ctx, &r.windows[i], shards); err != nil {
			return err
		}
		r.windows[i].facts.apply(&in, shards)
		in.Frozen = r.in.Frozen
		err = r.dropRepaired(ctx, &in)
		if err == nil {
			err = r.dropUnpacked(ctx, &in)
		}
		if err != nil {
			return err
		}
		if err := r.countUnowned(ctx, in, audit); err != nil && ctx.Err() == nil { // One corrupt row must not stop the round.
			r.report.failed(opTombstone, err)
		}
		r.totals.Set(i, plan.NewWindow(in, nil))
	}
	if r.in.Frozen {
		r.totals.Freeze()
	}
	r.deleted.sort()
	r.purges.deleted = r.deleted
	return nil
}

// loadWindow returns an examined window again, with the given packs of this round.
func (r *round) loadWindow(ctx context.Context, i int, written []writtenPack) (*plan.Window, error) {
	in, err := r.slicesOf(ctx, i)
	if err != nil {
		return nil, err
	}
	if f := r.windows[i].facts; f != nil {
		f.apply(&in, shardsOf(&in))
	}
	r.reduce(&in)
	var entries []pack.Entry
	for _, p := range written {
		if i < p.first || i > p.last {
			continue
		}
		if p.directory == nil {
			if p.directory, err = r.opts.Store.PackIndex().LoadDirectory(ctx, r.packs[p.key]); err != nil {
				return nil, err
			}
		}
		entries = append(entries, r.within(i, p.directory)...)
	}
	return plan.NewWindow(in, entries), nil
}

// finish decides from the directories of the written packs which packs are kept.
func (r *round) finish(ctx context.Context) (plan.Result, error) {
	for i := range r.windows {
		stale := r.windows[i].stale
		for key := range r.totals.Slices(i, i+1) { // Damage in a later window changes which copy of a slice is needed.
			stale = stale || r.in.Retire(key)
		}
		if stale {
			w, err := r.loadWindow(ctx, i, r.written)
			if err != nil {
				return plan.Result{}, err
			}
			r.totals.Set(i, w)
		}
	}
	// No pack may be judged by only some of its slices. The plan checks that for the root's packs.
	result, counted := r.totals.Finish(), r.totals.Slices(0, len(r.windows))
	for key, ref := range r.packs {
		if counted[key] != ref.Slices {
			result.Incomplete = append(result.Incomplete, key)
		}
	}
	if len(result.Incomplete) > 0 {
		return result, halt("the index does not match the directory of pack %s", result.Incomplete[0])
	}
	return result, nil
}
