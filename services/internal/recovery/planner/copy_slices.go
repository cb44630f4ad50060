package planner

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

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

// wanted is a slice of the source, and the part of it that the target lacks.
type wanted struct {
	*pack.Entry
	From      meta.Offset
	WithState bool
}

// findSlices compares offsets, so it copies no record twice because the source has joined or moved its slice.
func (c *copier) findSlices(ctx context.Context, from *tiering.Store, h *holding) error {
	source, err := from.PackIndex().Slices(ctx, h.id)
	kept, _ := c.split(h)
	for _, w := range c.lacking(h.planned, source, kept) {
		c.wanted.Add(&w, len(w.Row))
		c.total.Add(w.BodyLen())
	}
	return err
}

func (c *copier) dropIfDamaged(ctx context.Context, ref pack.Ref) error {
	err := c.verifyPack(ctx, ref)
	if err != nil && !damaged(err) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropped[ref.Key] = err != nil
	return nil
}

// dropPacks drops the target's packs that are damaged, hold a shard which the plan lacks, or of which half is not needed.
func (c *copier) dropPacks(ctx context.Context) error {
	if len(c.refs) == 0 {
		return nil
	}
	if c.Deep {
		if err := scanEach(ctx, c.to, c.refs, packSize, c.dropIfDamaged); err != nil {
			return err
		}
	}
	balance := map[pack.Key]int64{} // the needed bytes minus the others
	err := c.each(func(h *holding) {
		for _, e := range h.entries {
			balance[e.Pack] -= e.Size()
			c.dropped[e.Pack] = c.dropped[e.Pack] || h.planned == nil
		}
		if h.planned != nil {
			for _, w := range c.lacking(h.planned, h.entries, nil) {
				balance[w.Pack] += 2 * w.Size()
			}
		}
	})
	large := func(ref pack.Ref) bool { return ref.Size >= smallPack || ref.Slices >= packSlices }
	small := slices.DeleteFunc(slices.Clone(c.refs), large)
	for _, ref := range c.refs {
		if balance[ref.Key] <= 0 || len(small) > maxSmallPacks && !large(ref) {
			c.dropped[ref.Key] = true
		}
	}
	return err
}

// lacking returns what a shard needs of the source's entries besides the kept ones: its records, the state of
// its mark, and the headers that link its lineages.
func (c *copier) lacking(sh *Shard, source, kept []pack.Entry) (list []wanted) {
	var links []*pack.Entry
	for i := range source {
		e := &source[i]
		same := func(k pack.Entry) bool {
			return k.Lineage == e.Lineage && k.IsCut() == e.IsCut() && k.Parent == e.Parent && k.FirstOffset == e.FirstOffset
		}
		if e.Lineage <= max(sh.Lineage, sh.Chosen.Lineage) && !e.Parent.IsZero() && e.Parent.Lineage < e.Lineage && !slices.ContainsFunc(kept, same) {
			links, kept = append(links, e), append(kept, e.HeaderOnly())
		}
	}
	parts := map[*pack.Entry]wanted{}
	if e := plan.State(source, pack.MarkID(sh.Chosen)); e != nil && (sh.Changed == nil && sh.Derived || c.marks()) && plan.State(kept, e.ID()) == nil {
		parts[e] = wanted{e, e.NextOffset, true}
	}
	for _, gap := range slices.Backward(gapsIn(kept, sh.Packed)) {
		for _, x := range pack.Resolve(source, gap.Lineage, gap.First, gap.Next) {
			parts[x.Entry] = wanted{x.Entry, x.First, parts[x.Entry].WithState}
		}
	}
	for _, e := range links {
		if w, ok := parts[e]; ok {
			parts[e] = wanted{e, e.FirstOffset, w.WithState} // A slice that loses its first records is no link.
		} else {
			list = append(list, wanted{Entry: new(e.HeaderOnly())})
		}
	}
	return slices.AppendSeq(list, maps.Values(parts))
}

func (c *copier) copySlices(ctx context.Context) error {
	writes, ctx := errgroup.WithContext(ctx)
	writes.SetLimit(packCopies)
	var output []wanted
	var size int64
	write := func(full []wanted) { writes.Go(func() error { return c.writePack(ctx, full) }) }
	err := c.wanted.Each(func(w *wanted) error {
		if len(output) == packSlices || size+w.Size() > int64(pack.MaxSize) {
			write(output)
			output, size = nil, 0
		}
		output, size = append(output, *w), size+w.Size()
		return ctx.Err()
	})
	write(output)
	return cmp.Or(writes.Wait(), err)
}

func (c *copier) writePack(ctx context.Context, all []wanted) error {
	content, err := c.load(ctx, all)
	if err != nil || len(content) == 0 {
		return err
	}
	key, err := c.to.PackIndex().NewKey(pack.Rewritten, c.number)
	if err != nil {
		return err
	}
	ref, directory, err := c.to.PackIndex().PutPack(ctx, key, content)
	if err == nil {
		c.addPack(ref, directory)
	}
	return err
}

// load reads slices that are sorted by their addresses.
func (c *copier) load(ctx context.Context, all []wanted) (content []*pack.Slice, _ error) {
	entries := make([]*pack.Entry, len(all))
	for i, w := range all {
		entries[i] = w.Entry
	}
	source := tiering.NewSalvager(c.p.bulk)
	defer source.Close()
	err := source.SliceBodies(ctx, entries, func(i int, body []byte, err error) error {
		w := all[i]
		c.progress(w.BodyLen())
		var slice *pack.Slice
		if w.BodyLen() == 0 {
			slice = &pack.Slice{Entry: *w.Entry}
		} else if err == nil {
			slice, err = c.part(w, body)
		}
		if slice != nil {
			content = append(content, slice)
		}
		return c.note(w.Shard, w.Pack.String(), err)
	})
	return content, err
}

// part returns the wanted part of a slice's body. If corrupt slices are to be copied, it returns one with its error.
func (c *copier) part(w wanted, body []byte) (*pack.Slice, error) {
	slice, err := w.Open(body)
	if err == nil {
		return pack.Join([]*pack.Slice{slice}, w.From, w.WithState)
	}
	if c.reported[w.Shard] {
		slice = &pack.Slice{Entry: *w.Entry, Records: body[:w.RecordBytes()], State: body[w.RecordBytes():]}
	}
	return slice, fmt.Errorf("pack %s: %w", w.Pack, err)
}
