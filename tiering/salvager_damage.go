package tiering

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// Damage is a range of a shard's offsets whose segments or slices are missing or do not verify.
type Damage struct {
	OffsetRange
	// Key names the first of those objects. It is empty if nothing records its key.
	Key string
	// Unreadable are the offsets at which a read fails. Lost are those of them that no other object has.
	Unreadable, Lost []OffsetRange

	before, after *stretch // the sound neighbours, if any
	own           []stretch
	blocks        []rescuedBlock // the sound blocks, in order
	deletes       []rescuedBlock // later blocks with null values that the shard may have dropped
	inputs        Inputs
}

// stretch is a segment, a slice, or a range of packed offsets that no slice holds.
type stretch struct {
	OffsetRange
	segment          *meta.SegmentRef
	slice            *pack.Entry
	checked, damaged bool
}

func (s *stretch) key() string {
	switch {
	case s.slice != nil:
		return s.slice.Pack.String()
	case s.segment != nil && s.segment.Size != placeholderSize:
		return s.segment.Key
	}
	return ""
}

// rescuedBlock is a block of any object, with the offsets for which it can stand.
type rescuedBlock struct {
	OffsetRange
	size int64
	load func(context.Context, *Store) ([]byte, error)
}

// FindDamage returns the damaged ranges of an audited manifest from an offset on. Besides what the audit
// found missing, it reads the segments and slices that overlap a range, and those next to any damage.
func (v *Salvager) FindDamage(ctx context.Context, m *Manifest, a *Audit, start meta.Offset, read OffsetRange) (all []Damage, err error) {
	return v.FindDamageWith(ctx, m, a, start, read, Inputs{})
}

// FindDamageWith is [Salvager.FindDamage], and finds more records in the inputs of compactions.
func (v *Salvager) FindDamageWith(ctx context.Context, m *Manifest, a *Audit, start meta.Offset, read OffsetRange, in Inputs) (all []Damage, err error) {
	entries, err := v.s.packs.Slices(ctx, m.Shard)
	if err != nil {
		return nil, err
	}
	list := stretchesOf(a, entries)
	list = slices.DeleteFunc(list, func(s stretch) bool { return s.Next <= start })
	if err := v.checkStretches(ctx, list, read); err != nil {
		return nil, err
	}
	for i := 0; i < len(list); i++ {
		first := i
		for i < len(list) && list[i].damaged {
			i++
		}
		if i == first {
			continue
		}
		d := Damage{OffsetRange: OffsetRange{max(list[first].First, start), list[i-1].Next}, own: list[first:i]}
		if first > 0 {
			d.before = &list[first-1]
		}
		if i < len(list) {
			d.after = &list[i]
		}
		if err := v.rescue(ctx, m, a, entries, &d); err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	search := inputSearch{Inputs: in, v: v, m: m, a: a, entries: slices.Concat(entries, v.spare), list: list, damage: all}
	if err := search.run(ctx); err != nil {
		return nil, err
	}
	return all, v.checkUnmoved(ctx, list)
}

// stretchesOf divides the offsets of an audit by the objects that hold them.
func stretchesOf(a *Audit, entries []pack.Entry) (list []stretch) {
	for i := range a.Segments {
		ref := &a.Segments[i]
		list = append(list, stretch{OffsetRange: OffsetRange{ref.FirstOffset, ref.NextOffset}, segment: ref, damaged: a.missing[ref.Key]})
	}
	for _, r := range a.Packed {
		for _, x := range pack.Resolve(entries, r.Lineage, r.First, r.Next) {
			s := stretch{OffsetRange: OffsetRange{x.First, x.Next}, slice: x.Entry}
			s.damaged = slices.ContainsFunc(a.holes, s.overlaps)
			list = append(list, s)
		}
		for _, gap := range plan.Gaps(entries, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
			list = append(list, stretch{OffsetRange: OffsetRange(gap), damaged: true})
		}
	}
	slices.SortStableFunc(list, func(x, y stretch) int { return cmp.Compare(x.Next, y.Next) })
	return list
}

func (r OffsetRange) overlaps(o OffsetRange) bool { return max(r.First, o.First) < min(r.Next, o.Next) }

// memory is about how much the check of a stretch holds at a time.
func (s *stretch) memory() int64 {
	if s.slice != nil {
		return s.slice.BodyLen()
	}
	return 2 * min(s.segment.Size, bulkRange)
}

func (v *Salvager) checkStretches(ctx context.Context, list []stretch, read OffsetRange) error {
	for {
		var due []*stretch
		for i := range list {
			s := &list[i]
			beside := list[max(i-1, 0)].damaged || list[min(i+1, len(list)-1)].damaged
			if !s.checked && !s.damaged && (s.overlaps(read) || beside && s.slice != nil) {
				due = append(due, s)
			}
		}
		if len(due) == 0 {
			return nil
		}
		check := func(ctx context.Context, s *stretch) (*stretch, error) { return s, v.verify(ctx, s) }
		for s, err := range Scan(ctx, v.bulk, slices.Values(due), (*stretch).memory, check) {
			s.checked, s.damaged = true, missingOrCorrupt(err)
			if err != nil && !s.damaged {
				return err
			}
			if s.damaged && s.slice != nil { // The compactor has to replace the pack.
				v.from.client.report(&DamagedError{Key: s.key(), Err: err})
			}
		}
	}
}

// verify reads a whole slice or segment.
func (v *Salvager) verify(ctx context.Context, s *stretch) error {
	if s.slice != nil {
		_, err := v.s.packs.LoadSlice(ctx, s.slice)
		return err
	}
	ref := s.segment
	if sound, _ := v.sound.Load(*ref); sound == true {
		return nil
	}
	report, err := v.inspect(ctx, ref.Key, ref.Size)
	if err == nil {
		err = errors.Join(errors.Join(report.Faults...), isThat(report.Index, ref))
	}
	if err == nil || missingOrCorrupt(err) || passing(err) {
		return err
	}
	// A flipped bit can look like a later format.
	if sum, failed := v.checksum(ctx, ref.Key, ref.Size); failed == nil && sum != ref.CRC {
		return meta.Errorf(meta.ErrCorrupt, "checksum mismatch: got %08x, want %08x", sum, ref.CRC)
	}
	return err
}

// rescue finds the sound blocks for a damaged range: in the damaged objects, in any other slice or
// segment of the shard's history, and in the cache of the store from which the salvager was made.
func (v *Salvager) rescue(ctx context.Context, m *Manifest, a *Audit, entries []pack.Entry, d *Damage) error {
	own := make([][]rescuedBlock, len(d.own))
	loads, each := errgroup.WithContext(ctx)
	loads.SetLimit(auditRequests) // A lifecycle rule removes thousands of segments in a row.
	for i, s := range d.own {
		d.Key = cmp.Or(d.Key, s.key())
		if s.segment != nil && s.key() != "" {
			loads.Go(func() (err error) {
				own[i], err = v.segmentBlocks(each, s.segment)
				return err
			})
		}
	}
	if err := loads.Wait(); err != nil {
		return err
	}
	candidates := slices.Concat(own...)
	for _, r := range clipPacked(a.Packed, d.First, d.Next) {
		candidates = append(candidates, v.sliceBlocks(entries, r)...)
	}
	var err error
	if d.blocks, d.Unreadable, err = v.cover(ctx, candidates, d.OffsetRange, v.s); err != nil || len(d.Unreadable) == 0 {
		return err
	}
	all := slices.Concat(entries, v.spare)
	leftover, err := v.leftoverBlocks(ctx, m, a, all, d.OffsetRange)
	if err != nil {
		return err
	}
	candidates = append(candidates, leftover...)
	for _, r := range clipPacked(a.Packed, d.First, d.Next) {
		candidates = append(candidates, v.sliceBlocks(all, r)...)
	}
	others, err := a.unnamed(ctx)
	if err != nil {
		return err
	}
	v.prefetchIndexes(ctx, a, others, OffsetRange{max(d.First, m.compactionGoal()), d.Next})
	for i := range others {
		// An input of a compaction has values that were deleted since.
		if ref := &others[i]; d.overlaps(OffsetRange{ref.FirstOffset, ref.NextOffset}) && ref.FirstOffset >= m.compactionGoal() {
			blocks, err := v.segmentBlocks(ctx, ref)
			if err != nil {
				return err
			}
			candidates = append(candidates, blocks...)
		}
	}
	d.blocks, d.Lost, err = v.cover(ctx, candidates, d.OffsetRange, v.s, v.from)
	return err
}

// cover chooses blocks for a range that any of the stores can read, and returns the offsets that are left.
func (v *Salvager) cover(ctx context.Context, candidates []rescuedBlock, r OffsetRange, stores ...*Store) (chosen []rescuedBlock, gaps []OffsetRange, _ error) {
	slices.SortStableFunc(candidates, func(a, b rescuedBlock) int { return cmp.Compare(a.First, b.First) })
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(b rescuedBlock) bool { return !b.overlaps(r) })
	for read, err := range v.readBlocks(ctx, candidates, stores...) {
		b := read.rescuedBlock
		if !b.overlaps(r) || missingOrCorrupt(err) {
			continue
		} else if err != nil {
			return nil, nil, err
		}
		if b.First > r.First {
			gaps = append(gaps, OffsetRange{r.First, b.First})
		}
		b.First, b.Next = max(b.First, r.First), min(b.Next, r.Next)
		if chosen, r.First = append(chosen, b), b.Next; r.First == r.Next {
			break
		}
	}
	if r.First < r.Next {
		gaps = append(gaps, r)
	}
	return chosen, gaps, nil
}

type loadedBlock struct {
	rescuedBlock
	data []byte
}

// readBlocks yields each block from the first store that has it intact.
func (v *Salvager) readBlocks(ctx context.Context, blocks []rescuedBlock, stores ...*Store) iter.Seq2[loadedBlock, error] {
	size := func(b rescuedBlock) int64 { return b.size }
	return Scan(ctx, v.bulk, slices.Values(blocks), size, func(ctx context.Context, b rescuedBlock) (_ loadedBlock, err error) {
		var data []byte
		for _, s := range stores {
			if data, err = b.load(ctx, s); !missingOrCorrupt(err) {
				break
			}
		}
		return loadedBlock{b, data}, err
	})
}

// segmentBlocks returns nothing if the segment's index is lost. The offsets that a compaction has removed
// get blocks without content.
func (v *Salvager) segmentBlocks(ctx context.Context, ref *meta.SegmentRef) (blocks []rescuedBlock, _ error) {
	x, err := v.s.index(ctx, ref)
	if missingOrCorrupt(err) {
		x, err = v.from.index(ctx, ref)
	}
	if missingOrCorrupt(err) || errors.Is(err, meta.ErrFormatLevel) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	nothing := func(context.Context, *Store) ([]byte, error) { return nil, nil }
	at := x.FirstOffset
	for _, k := range x.Blocks {
		load := func(ctx context.Context, s *Store) ([]byte, error) {
			if s == v.s { // Many repairs run at once, and the memory limit does not count their caches.
				p, err := s.loadBlock(ctx, ref, &k)
				return p.Bytes, err
			}
			p, _, err := s.block(ctx, ref, &k)
			return p.Bytes, err
		}
		blocks = append(blocks, rescuedBlock{OffsetRange{at, k.FirstOffset}, 0, nothing}, rescuedBlock{OffsetRange{k.FirstOffset, k.NextOffset}, int64(k.Len), load})
		at = k.NextOffset
	}
	return append(blocks, rescuedBlock{OffsetRange{at, x.NextOffset}, 0, nothing}), nil
}

// sliceBlocks returns the blocks of all slices that hold offsets of a range, including duplicates.
func (v *Salvager) sliceBlocks(entries []pack.Entry, r PackedRange) (blocks []rescuedBlock) {
	for rest := slices.Clone(entries); ; {
		extents := pack.Resolve(rest, r.Lineage, r.First, r.Next)
		if len(extents) == 0 {
			return blocks
		}
		for _, x := range extents {
			e := *x.Entry
			x.NextOffset = x.FirstOffset // The entry may still link two lineages.
			for i, k := range e.Blocks {
				b := sliceBlock{&e, i}
				load := func(ctx context.Context, s *Store) ([]byte, error) {
					if s == v.s { // See segmentBlocks.
						p, err := s.loadSliceBlock(ctx, b)
						return p.Bytes, err
					}
					p, _, err := s.cache.Get(ctx, b.key(), func(ctx context.Context) (download.Piece, error) { return s.loadSliceBlock(ctx, b) })
					return p.Bytes, err
				}
				blocks = append(blocks, rescuedBlock{OffsetRange{max(e.BlockOffset(i), r.First), min(k.NextOffset, x.Next)}, int64(k.Len), load})
			}
		}
	}
}
