package tiering

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// Replace uploads the sound blocks of a damaged range as one segment, and puts that in the range's place in
// the audit, for [Mender.RebuildManifest]. The segment is a compacted one, so readers skip the lost offsets.
func (v *Salvager) Replace(ctx context.Context, m *Manifest, a *Audit, d *Damage) error {
	id := segment.Identity{Shard: m.Shard, Level: m.Level, Lineage: m.Lineage, Epoch: m.Epoch}
	c := &segment.Compaction{FirstOffset: d.First, NextOffset: d.Next, FirstEpoch: 1, Mark: m.Mark}
	if err := v.bound(ctx, m, d, &id, c); err != nil {
		return err
	}
	batches := func(ctx context.Context) iter.Seq2[entry.Entry, error] { return v.rescuedBatches(ctx, d.blocks) }
	if n := len(d.deletes); n > 0 {
		c.Horizon = d.deletes[n-1].Next
		left, err := d.inputs.ApplyDeletes(ctx, batches(ctx), v.rescuedBatches(ctx, d.deletes), OffsetRange{d.deletes[0].First, c.Horizon})
		if err != nil {
			return err
		}
		batches = func(context.Context) iter.Seq2[entry.Entry, error] { return left }
	}
	for e, err := range batches(ctx) {
		if err != nil {
			return err
		}
		id.Epoch, id.FirstLSN = max(id.Epoch, e.Epoch), min(id.FirstLSN, e.LSN)
		c.FirstOffset = min(c.FirstOffset, e.Offset) // The shard may start within a batch.
		c.FirstTime, c.LastTime = min(cmp.Or(c.FirstTime, e.Time), e.Time), max(c.LastTime, e.Time)
	}
	c.LastEpoch = id.Epoch
	ref, err := v.from.UploadSegment(ctx, Sealed{Identity: id, Vector: m.Vector, Entries: batches, background: true, compaction: c})
	if err != nil {
		return err
	}
	from := d.First
	if d.before == nil {
		from = 0 // All before it is trimmed.
	}
	segments := slices.DeleteFunc(slices.Clone(a.Segments), func(s meta.SegmentRef) bool { return from < s.NextOffset && s.NextOffset <= d.Next })
	a.Segments = slices.Insert(segments, searchSegments(segments, aboveOffset(d.Next)), ref)
	a.Packed = slices.Concat(clipPacked(a.Packed, 0, from), clipPacked(a.Packed, d.Next, m.NextOffset))
	a.Relisted, a.compactions[ref.Key] = true, c
	return nil
}

// bound sets the LSNs and append times of a damaged range so that they lie between those of its neighbours.
func (v *Salvager) bound(ctx context.Context, m *Manifest, d *Damage, id *segment.Identity, c *segment.Compaction) error {
	id.FirstLSN, id.NextLSN = 1, m.ArchivedEnd
	if d.before != nil {
		last, err := v.edge(ctx, d.before, d.First-1)
		if err != nil {
			return err
		}
		id.FirstLSN, c.FirstTime, c.LastTime = last.NextLSN, last.LastTime, last.LastTime
	}
	if d.after != nil {
		first, err := v.edge(ctx, d.after, d.Next)
		if err != nil {
			return err
		}
		id.NextLSN, c.LastTime = first.FirstLSN, max(c.LastTime, first.FirstTime)
	}
	id.FirstLSN = min(id.FirstLSN, id.NextLSN-1)
	return nil
}

// edge returns the LSNs and times of a segment, or of a slice's batch at an offset.
func (v *Salvager) edge(ctx context.Context, s *stretch, offset meta.Offset) (found meta.SegmentRef, _ error) {
	if s.segment != nil {
		return *s.segment, nil
	}
	block, err := v.s.loadSliceBlock(ctx, sliceBlock{s.slice, blockOf(s.slice, offset)})
	if err != nil {
		return found, err
	}
	for e, err := range segment.Entries(block.Bytes) {
		if err != nil || e.Offset > offset {
			return found, err
		}
		found = meta.SegmentRef{FirstLSN: e.LSN, NextLSN: e.LSN + 1, FirstTime: e.Time, LastTime: e.Time}
	}
	return found, nil
}

// rescuedBatches yields the batches of sound blocks. A pair with an error is the last.
func (v *Salvager) rescuedBatches(ctx context.Context, blocks []rescuedBlock) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		for b, err := range v.readBlocks(ctx, blocks, v.s, v.from) {
			if err != nil {
				yield(entry.Entry{}, err)
				return
			}
			for e, err := range segment.Entries(b.data) {
				var next meta.Offset
				if err == nil {
					next, err = segment.NextOffset(&e)
				}
				if err == nil && !b.overlaps(OffsetRange{e.Offset, next}) {
					continue
				}
				if !yield(e, err) || err != nil {
					return
				}
			}
		}
	}
}
