package planner

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

const (
	// packCopies is how many packs are written at once.
	packCopies = 4
	// When the target has more than maxSmallPacks packs below smallPack bytes, they are written again as larger ones.
	maxSmallPacks, smallPack = 64, 1 << 20
)

// packCopy brings the packs of a target up to date. It compares offsets, so it copies no record twice
// because the source has joined or moved its slice.
type packCopy struct {
	*copier
	number  uint64 // of the root that will name the new packs
	target  tiering.Packs
	dropped map[pack.Key]bool
	wanted  []wanted // in the order of their addresses
}

// wanted is a slice of the source, and the part of it that the target lacks.
type wanted struct {
	*pack.Entry
	from  meta.Offset
	state bool
}

func (c *copier) findSlices(ctx context.Context, shards []*Shard) (*packCopy, error) {
	pc := &packCopy{copier: c, number: tiering.FirstRoot, dropped: map[pack.Key]bool{}}
	if err := pc.readTarget(ctx); err != nil {
		return nil, err
	}
	if c.Deep {
		if err := forEach(ctx, packCopies, pc.target.Refs, pc.dropIfDamaged); err != nil {
			return nil, err
		}
	}
	pc.dropWasteful(shards)
	for _, sh := range shards {
		source, err := c.p.store.Slices(ctx, sh.id)
		if err != nil {
			return nil, err
		}
		kept := slices.DeleteFunc(slices.Clone(pack.Of(pc.target.Entries, sh.id)), func(e pack.Entry) bool { return pc.dropped[e.Pack] })
		pc.wanted = append(pc.wanted, pc.lacking(sh, source, kept)...)
	}
	slices.SortStableFunc(pc.wanted, func(a, b wanted) int { return cmp.Or(a.Pack.Compare(b.Pack), cmp.Compare(a.At, b.At)) })
	return pc, nil
}

// readTarget finds the slices of the target's packs, in its index as far as that is sound.
func (pc *packCopy) readTarget(ctx context.Context) error {
	root, indexed, err := pc.readIndex(ctx)
	if err != nil {
		return err
	}
	listed, err := pc.to.ListPacks(ctx, pack.Prefix(pc.to.Generation(), pack.Rewritten))
	if err != nil {
		return err
	}
	known := map[pack.Key]pack.Ref{}
	for _, ref := range root.Packs {
		known[ref.Key] = ref
	}
	err = forEach(ctx, parallel, listed, func(ctx context.Context, ref pack.Ref) error {
		if was := known[ref.Key]; was.Size == ref.Size && was.Slices == len(indexed[ref.Key]) && was.Slices > 0 {
			pc.add(was, indexed[ref.Key])
			return nil
		}
		directory, err := pc.to.LoadDirectory(ctx, ref)
		if err == nil {
			pc.add(ref, directory)
		} else if !damaged(err) {
			return err
		}
		return nil
	})
	pack.Sort(pc.target.Entries)
	return err
}

func (pc *packCopy) readIndex(ctx context.Context) (*pack.Root, map[pack.Key][]pack.Entry, error) {
	ids, err := pc.to.ListRoots(ctx)
	if err != nil || len(ids) == 0 {
		return new(pack.Root), nil, err
	}
	pc.number = ids[len(ids)-1].Number + 1
	root, err := pc.to.LoadRoot(ctx, ids[len(ids)-1])
	indexed := map[pack.Key][]pack.Entry{}
	for i := 0; err == nil && i < len(root.Parts); i++ {
		var entries []pack.Entry
		entries, err = pc.to.LoadPart(ctx, root.Parts[i])
		for _, e := range entries {
			indexed[e.Pack] = append(indexed[e.Pack], e)
		}
	}
	if damaged(err) {
		return new(pack.Root), nil, nil
	}
	return root, indexed, err
}

func (pc *packCopy) add(ref pack.Ref, directory []pack.Entry) {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	ref.Slices = len(directory)
	pc.target.Refs, pc.target.Entries = append(pc.target.Refs, ref), append(pc.target.Entries, directory...)
}

func (pc *packCopy) dropIfDamaged(ctx context.Context, ref pack.Ref) error {
	data, err := pc.to.LoadPack(ctx, ref)
	if err != nil && !damaged(err) {
		return err
	}
	drop := err != nil || len(pack.Inspect(ref.Key, data).Faults) > 0
	pc.mu.Lock()
	defer pc.mu.Unlock()
	pc.dropped[ref.Key] = drop
	return nil
}

// dropWasteful drops the target's packs that hold a shard which the plan lacks, or of which half is not needed.
func (pc *packCopy) dropWasteful(shards []*Shard) {
	balance := map[pack.Key]int64{} // the needed bytes minus the others
	planned := map[meta.ShardID]bool{}
	for _, sh := range shards {
		planned[sh.id] = true
		for _, w := range pc.lacking(sh, pack.Of(pc.target.Entries, sh.id), nil) {
			balance[w.Pack] += 2 * w.Size()
		}
	}
	for i := range pc.target.Entries {
		e := &pc.target.Entries[i]
		balance[e.Pack] -= e.Size()
		pc.dropped[e.Pack] = pc.dropped[e.Pack] || !planned[e.Shard]
	}
	small := slices.DeleteFunc(slices.Clone(pc.target.Refs), func(r pack.Ref) bool { return r.Size >= smallPack })
	for _, ref := range pc.target.Refs {
		if balance[ref.Key] <= 0 || len(small) > maxSmallPacks && ref.Size < smallPack {
			pc.dropped[ref.Key] = true
		}
	}
}

// lacking returns what a shard needs of the source's entries besides the kept ones: its records, the state of
// its mark, and the headers that link its lineages.
func (pc *packCopy) lacking(sh *Shard, source, kept []pack.Entry) (list []wanted) {
	var links []*pack.Entry
	for i := range source {
		e := &source[i]
		same := func(k pack.Entry) bool {
			return k.Lineage == e.Lineage && k.IsCut() == e.IsCut() && k.Parent == e.Parent && k.FirstOffset == e.FirstOffset
		}
		if e.Lineage <= max(sh.Lineage, sh.chosen.Lineage) && !e.Parent.IsZero() && e.Parent.Lineage < e.Lineage && !slices.ContainsFunc(kept, same) {
			links, kept = append(links, e), append(kept, e.HeaderOnly())
		}
	}
	parts := map[*pack.Entry]wanted{}
	if e := plan.State(source, pack.MarkID(sh.chosen)); e != nil && (sh.changed == nil && sh.Derived || pc.Marks) && plan.State(kept, e.ID()) == nil {
		parts[e] = wanted{e, e.NextOffset, true}
	}
	for _, gap := range slices.Backward(gapsIn(kept, sh.Packed)) {
		for _, x := range pack.Resolve(source, gap.Lineage, gap.First, gap.Next) {
			parts[x.Entry] = wanted{x.Entry, x.First, parts[x.Entry].state}
		}
	}
	for _, e := range links {
		if w, ok := parts[e]; ok {
			parts[e] = wanted{e, e.FirstOffset, w.state} // A slice that loses its first records is no link.
		} else {
			list = append(list, wanted{Entry: new(e.HeaderOnly())})
		}
	}
	return slices.AppendSeq(list, maps.Values(parts))
}

func (pc *packCopy) bytes() (total int64) {
	for _, w := range pc.wanted {
		total += w.BodyLen()
	}
	return total
}

func (pc *packCopy) copy(ctx context.Context) error {
	var outputs [][]wanted
	for rest := pc.wanted; len(rest) > 0; {
		n := 1
		for size := rest[0].Size(); n < len(rest) && size+rest[n].Size() <= int64(pack.MaxSize); n++ {
			size += rest[n].Size()
		}
		outputs, rest = append(outputs, rest[:n]), rest[n:]
	}
	return forEach(ctx, packCopies, outputs, pc.writePack)
}

func (pc *packCopy) writePack(ctx context.Context, all []wanted) error {
	var byPack [][]wanted
	for i, w := range all {
		if i == 0 || w.Pack != all[i-1].Pack {
			byPack = append(byPack, nil)
		}
		byPack[len(byPack)-1] = append(byPack[len(byPack)-1], w)
	}
	var mu sync.Mutex
	var content []*pack.Slice
	err := forEach(ctx, packCopies, byPack, func(ctx context.Context, some []wanted) error {
		loaded, err := pc.load(ctx, some)
		mu.Lock()
		defer mu.Unlock()
		content = append(content, loaded...)
		return err
	})
	if err != nil || len(content) == 0 {
		return err
	}
	key, err := pc.to.NewPackKey(pack.Rewritten, pc.number)
	if err != nil {
		return err
	}
	ref, directory, err := pc.to.PutPack(ctx, key, content)
	if err == nil {
		pc.add(ref, directory)
	}
	return err
}

// load reads slices of one pack with one request.
func (pc *packCopy) load(ctx context.Context, some []wanted) (content []*pack.Slice, _ error) {
	first, end := some[0].At, some[0].At
	for _, w := range some {
		if w.BodyLen() > 0 {
			end = w.At + w.BodyLen()
		}
	}
	data, failed := pc.p.store.LoadPackRange(ctx, some[0].Pack, first, end-first)
	for _, w := range some {
		pc.progress(w.BodyLen())
		slice, err := &pack.Slice{Entry: *w.Entry}, error(nil)
		if w.BodyLen() > 0 {
			if slice, err = nil, failed; err == nil {
				slice, err = pc.part(w, data[w.At-first:][:w.BodyLen()])
			}
		}
		if err := pc.note(w.Shard, err); err != nil {
			return nil, err
		}
		if slice != nil {
			content = append(content, slice)
		}
	}
	return content, nil
}

// part returns the wanted part of a slice's body. If corrupt slices are to be copied, it returns one with its error.
func (pc *packCopy) part(w wanted, body []byte) (*pack.Slice, error) {
	slice, err := w.Open(body)
	if err == nil {
		return pack.Join([]*pack.Slice{slice}, w.from, w.state)
	}
	if pc.takesCorrupt(w.Shard) {
		slice = &pack.Slice{Entry: *w.Entry, Records: body[:w.RecordBytes()], State: body[w.RecordBytes():]}
	}
	return slice, fmt.Errorf("pack %s: %w", w.Pack, err)
}

// result returns the needed packs and all packs. The source could not replace the slices of a damaged shard.
func (pc *packCopy) result() (needed, all *tiering.Packs) {
	all = &pc.target
	slices.SortFunc(all.Refs, func(a, b pack.Ref) int { return a.Key.Compare(b.Key) })
	pack.Sort(all.Entries)
	for shard := range pc.damaged {
		for _, e := range pack.Of(all.Entries, shard) {
			delete(pc.dropped, e.Pack)
		}
	}
	return &tiering.Packs{
		Refs:    slices.DeleteFunc(slices.Clone(all.Refs), func(r pack.Ref) bool { return pc.dropped[r.Key] }),
		Entries: slices.DeleteFunc(slices.Clone(all.Entries), func(e pack.Entry) bool { return pc.dropped[e.Pack] }),
	}, all
}
