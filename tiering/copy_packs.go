package tiering

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// packCopies is how many packs a copy reads at once. Each may take 64 MiB of memory.
const packCopies = 4

// sliceID identifies a slice's content, wherever it lies.
type sliceID struct {
	shard     meta.ShardID
	mark      pack.MarkID
	first     meta.Offset
	firstMark meta.LSN
	stateless bool
}

func sliceIDOf(e *pack.Entry) sliceID {
	return sliceID{e.Shard, e.ID(), e.FirstOffset, e.FirstMark, e.Stateless}
}

// CopySlices writes the slices that the shards of c.Past need into new packs of another store,
// which holds its claim. No byte of any other stream is copied. It returns those packs, and the
// slices that were damaged or missing. An interrupted copy goes on.
//
// The error is [ErrPacksMoved] if the caller must read the source again.
//
// Deprecated: See [Store.Copy].
func (s *Store) CopySlices(ctx context.Context, to *Store, c Copying) (*Packs, []Loss, error) {
	wanted := map[sliceID]*pack.Entry{}
	for i := range c.Past.Shards {
		for _, e := range c.Past.Packs.neededBy(&c.Past.Shards[i].Manifest) {
			wanted[sliceIDOf(e)] = e
		}
	}
	copied, err := to.copiedBefore(ctx, wanted)
	if err != nil {
		return nil, nil, err
	}
	rest := slices.SortedFunc(maps.Values(wanted), func(a, b *pack.Entry) int { return cmp.Or(a.Pack.Compare(b.Pack), cmp.Compare(a.At, b.At)) })
	var losses []Loss
	for _, some := range fillPacks(rest, (*pack.Entry).Size) {
		content, lost, err := s.loadSlices(ctx, c.Past.Packs.Root, some)
		if err == nil && len(content) > 0 {
			err = to.putRestored(ctx, copied, content)
		}
		if err != nil {
			return nil, nil, err
		}
		losses = append(losses, lost...)
		for _, slice := range content {
			if c.Copied != nil {
				c.Copied(slice.RecordBytes())
			}
		}
	}
	copied.sort()
	return copied, losses, nil
}

// neededBy returns the slices that hold a manifest's state and packed records, and those that
// link its lineages.
func (p *Packs) neededBy(m *Manifest) (needed []*pack.Entry) {
	entries := p.of(m.Shard)
	if m.Derived {
		needed = append(needed, plan.State(entries, pack.MarkID(m.ID())))
	}
	extents, _ := m.resolve(entries, m.StartOffset, m.NextOffset)
	for _, x := range extents {
		needed = append(needed, x.Entry)
	}
	for i := range entries {
		if e := &entries[i]; e.Lineage <= m.Lineage && !e.Parent.IsZero() && e.Parent.Lineage < e.Lineage {
			needed = append(needed, e)
		}
	}
	return needed
}

// copiedBefore returns the packs of an interrupted copy that hold only wanted slices, and removes
// those slices from wanted.
func (s *Store) copiedBefore(ctx context.Context, wanted map[sliceID]*pack.Entry) (*Packs, error) {
	refs, err := s.ListPacks(ctx, pack.Prefix(s.Generation(), pack.Rewritten))
	if err != nil {
		return nil, err
	}
	copied := new(Packs)
	for _, ref := range refs {
		directory, err := s.LoadDirectory(ctx, ref)
		if err != nil && !missingOrCorrupt(err) {
			return nil, err
		}
		if slices.ContainsFunc(directory, func(e pack.Entry) bool { return wanted[sliceIDOf(&e)] == nil }) {
			continue
		}
		copied.add(ref, directory)
		for i := range directory {
			delete(wanted, sliceIDOf(&directory[i]))
		}
	}
	return copied, nil
}

// loadSlices reads slices that are in the order of their addresses, with one request for each pack.
func (s *Store) loadSlices(ctx context.Context, root pack.RootID, entries []*pack.Entry) (content []*pack.Slice, losses []Loss, err error) {
	var mu sync.Mutex
	loads, ctx := errgroup.WithContext(ctx)
	loads.SetLimit(packCopies)
	for len(entries) > 0 {
		n := 1
		for n < len(entries) && entries[n].Pack == entries[0].Pack {
			n++
		}
		some := entries[:n]
		entries = entries[n:]
		loads.Go(func() error {
			loaded, lost, err := s.loadFromPack(ctx, root, some)
			mu.Lock()
			defer mu.Unlock()
			content, losses = append(content, loaded...), append(losses, lost...)
			return err
		})
	}
	err = loads.Wait()
	return content, losses, err
}

func (s *Store) loadFromPack(ctx context.Context, root pack.RootID, entries []*pack.Entry) (content []*pack.Slice, losses []Loss, err error) {
	first, last := entries[0], entries[len(entries)-1]
	var data []byte
	var damage error
	if n := last.At + last.BodyLen() - first.At; n > 0 {
		data, damage = s.readPacked(ctx, first.Pack, first.At, n, func([]byte) error { return nil })
	}
	if damage != nil && !missingOrCorrupt(damage) {
		return nil, nil, damage
	}
	if missing(damage) && root.Number > 0 { // A root is deleted before its packs.
		if present, err := s.HasRoot(ctx, root); !present {
			return nil, nil, cmp.Or(err, ErrPacksMoved)
		}
	}
	for _, e := range entries {
		slice, err := &pack.Slice{Entry: *e}, damage
		if e.BodyLen() == 0 {
			err = nil
		} else if err == nil {
			slice, err = e.Open(bytes.Clone(data[e.At-first.At:][:e.BodyLen()]))
		}
		if err != nil {
			loss := Loss{Shard: e.Shard, Why: fmt.Sprintf("its slice in pack %s cannot be copied: %v", e.Pack, err)}
			if e.FirstOffset < e.NextOffset {
				loss.Offsets = OffsetRange{e.FirstOffset, e.NextOffset}
			}
			losses = append(losses, loss)
			continue
		}
		content = append(content, slice)
	}
	return content, losses, nil
}
