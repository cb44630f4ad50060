package planner

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/spool"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// Copied is the target of a copy, beside the shards that the plan needs there. The caller closes it.
type Copied struct {
	// Damaged has the shards of which an object was missing or corrupt.
	Damaged map[meta.ShardID]error

	to      *tiering.Store
	scratch string
	items   *spool.Sorter[item]
	number  uint64 // of the root that will name the new packs

	mu      sync.Mutex
	refs    []pack.Ref
	indexed map[pack.Key]bool // The target's index is right about these packs.
	dropped map[pack.Key]bool // The plan does not need these.
}

// item is one thing that a copy knows of a shard. Only one of the fields after the first is set.
type item struct {
	Of             meta.ShardID
	Planned        *Shard
	Object         *bucket.Info // The target had this segment, manifest or index object before the copy.
	Unneeded       string       // The plan does not need the object with this key.
	Entry, Indexed *pack.Entry  // The directory of one of the target's packs has it, or the target's index does.
}

// holding is the items of a shard.
type holding struct {
	id       meta.ShardID
	planned  *Shard // It is nil if the plan lacks the shard.
	objects  map[string]int64
	unneeded []string
	entries  []pack.Entry
}

// Close frees the temporary file.
func (c *Copied) Close() { c.items.Close() }

// batches passes on all shards that the plan or the target has.
func (c *Copied) batches(visit func([]*holding) error) error {
	return c.items.Batches(batchItems, func(items []*item) error {
		var all []*holding
		for i, it := range items {
			if i == 0 || it.Of != items[i-1].Of {
				all = append(all, &holding{id: it.Of, objects: map[string]int64{}})
			}
			switch h := all[len(all)-1]; {
			case it.Planned != nil:
				h.planned = it.Planned
			case it.Object != nil:
				h.objects[it.Object.Key] = it.Object.Size
			case it.Entry != nil, it.Indexed != nil && c.indexed[it.Indexed.Pack]:
				h.entries = append(h.entries, *cmp.Or(it.Entry, it.Indexed))
			case it.Unneeded != "" && c.Damaged[it.Of] == nil: // Nothing of a damaged shard is unneeded.
				h.unneeded = append(h.unneeded, it.Unneeded)
			}
		}
		for _, h := range all {
			pack.Sort(h.entries)
		}
		return visit(all)
	})
}

func (c *Copied) each(visit func(*holding)) error {
	return c.batches(func(all []*holding) error {
		for _, h := range all {
			visit(h)
		}
		return nil
	})
}

// split returns a shard's entries in the packs that are needed, and the others.
func (c *Copied) split(h *holding) (kept, dropped []pack.Entry) {
	for _, e := range h.entries {
		if c.dropped[e.Pack] {
			dropped = append(dropped, e)
		} else {
			kept = append(kept, e)
		}
	}
	return kept, dropped
}

// directoryReads is how many directories of packs are held at once.
const directoryReads = 16

// read lists the target's objects, and finds the slices of its packs, in its index as far as that is sound.
func (c *Copied) read(ctx context.Context) error {
	for _, folder := range []string{segmentFolder, manifestFolder} {
		for info, err := range c.to.Bucket().List(ctx, folder, "") {
			if err != nil {
				return err
			}
			if id, ok := tiering.ShardOfKey(info.Key); ok {
				c.items.Add(&item{Of: id, Object: &info}, 0)
			}
		}
	}
	known, err := c.readIndex(ctx)
	if err != nil && !damaged(err) {
		return err
	}
	listed, err := c.to.PackIndex().ListPacks(ctx, pack.Prefix(c.to.Ownership().Generation(), pack.Rewritten))
	if err != nil {
		return err
	}
	listed = slices.DeleteFunc(listed, func(ref pack.Ref) bool {
		if was := known[ref.Key]; was.Size == ref.Size && was.Slices > 0 {
			c.refs, c.indexed[ref.Key] = append(c.refs, was), true
		}
		return c.indexed[ref.Key]
	})
	return forEach(ctx, directoryReads, listed, func(ctx context.Context, ref pack.Ref) error {
		directory, err := c.to.PackIndex().LoadDirectory(ctx, ref)
		if err == nil {
			c.addPack(ref, directory)
		} else if !damaged(err) {
			return err
		}
		return nil
	})
}

// readIndex returns the packs of which the newest root indexes all slices.
func (c *Copied) readIndex(ctx context.Context) (map[pack.Key]pack.Ref, error) {
	ids, err := c.to.PackIndex().ListRoots(ctx)
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	c.number = ids[len(ids)-1].Number + 1
	root, err := c.to.PackIndex().LoadRoot(ctx, ids[len(ids)-1])
	counts, known := map[pack.Key]int{}, map[pack.Key]pack.Ref{}
	for i := 0; err == nil && i < len(root.Parts); i++ {
		var entries []pack.Entry
		entries, err = c.to.PackIndex().LoadPart(ctx, root.Parts[i])
		for _, e := range entries {
			counts[e.Pack]++
			c.items.Add(&item{Of: e.Shard, Indexed: &e}, len(e.Row))
		}
	}
	for i := 0; err == nil && i < len(root.Packs); i++ {
		if ref := root.Packs[i]; ref.Slices == counts[ref.Key] {
			known[ref.Key] = ref
		}
	}
	return known, err
}

func (c *Copied) addPack(ref pack.Ref, directory []pack.Entry) {
	for _, e := range directory {
		c.items.Add(&item{Of: e.Shard, Entry: &e}, len(e.Row))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ref.Slices = len(directory)
	c.refs = append(c.refs, ref)
}

// DropsPacks reports whether the target has packs that the plan does not need.
func (c *Copied) DropsPacks() bool {
	return slices.ContainsFunc(c.refs, func(ref pack.Ref) bool { return c.dropped[ref.Key] })
}

// Index gives a root all packs of the target, or only the needed ones, and stores its parts.
func (c *Copied) Index(ctx context.Context, root *pack.Root, all bool) error {
	x := newIndex(c.scratch)
	defer x.Close()
	if err := c.fill(x, root, all); err != nil {
		return err
	}
	return x.put(ctx, c.to, root)
}

func (c *Copied) fill(x index, root *pack.Root, all bool) error {
	root.Packs = slices.DeleteFunc(slices.Clone(c.refs), func(ref pack.Ref) bool { return !all && c.dropped[ref.Key] })
	slices.SortFunc(root.Packs, compareRefs)
	return c.each(func(h *holding) {
		x.add(slices.DeleteFunc(h.entries, func(e pack.Entry) bool { return !all && c.dropped[e.Pack] }))
	})
}

// EachUnneeded passes on the keys of the segments, manifests and index objects that the plan does not need.
// A shard's manifests precede its segments.
func (c *Copied) EachUnneeded(visit func(keys []string) error) error {
	return c.batches(func(all []*holding) error {
		var keys []string
		for _, h := range all {
			keys = append(keys, h.unneeded...)
		}
		slices.Sort(keys)
		return visit(keys)
	})
}

// revived returns the target's packs, and their entries of those shards whose records are written again.
func (c *Copied) revived(shards []*Shard) (_ *tiering.Packs, entries []pack.Entry, err error) {
	wanted := map[meta.ShardID]bool{}
	for _, sh := range shards {
		if sh.stream.Fate == revived {
			wanted[sh.Of] = true
		}
	}
	if len(wanted) > 0 {
		err = c.each(func(h *holding) {
			if kept, _ := c.split(h); wanted[h.id] {
				entries = append(entries, kept...)
			}
		})
	}
	return &tiering.Packs{Refs: slices.SortedFunc(slices.Values(c.refs), compareRefs)}, entries, err
}
