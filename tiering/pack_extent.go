package tiering

import (
	"context"
	"errors"
	"iter"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/packindex"
)

// resolve returns the extents of the manifest's packed offsets within [first, next), and the first
// range of those offsets that no entry holds. That range is empty if there is none.
func (m *Manifest) resolve(entries []pack.Entry, first, next meta.Offset) (extents []pack.Extent, hole OffsetRange) {
	for _, r := range clipPacked(m.Packed, first, next) {
		found := pack.Resolve(entries, r.Lineage, r.First, r.Next)
		if from, to := pack.Gap(found, r.First, r.Next); from < to && hole == (OffsetRange{}) {
			hole = OffsetRange{from, to}
		}
		extents = append(extents, found...)
	}
	return extents, hole
}

// noSlice is the error of a search for offsets that no known slice holds.
func noSlice(r OffsetRange) error {
	return &missingError{pack.Folder, r.First, r.Next, packindex.ErrNoSlice}
}

// hole reports offsets that a fresh view of the bucket lacks.
func (s *Store) hole(shard meta.ShardID, first, next meta.Offset) error {
	return s.client.damaged(&DamagedError{
		Key: pack.Folder, First: first, Next: next,
		Err: meta.Errorf(meta.ErrCorrupt, "no readable pack in %s holds these archived records of %s", s.bucket.Location(), shard),
	})
}

// Extents returns the slices that hold a manifest's packed offsets within a range, oldest first.
// Hole is the first run of those offsets that no slice holds even in a fresh view of the bucket, or
// the zero range. Extents sends no request if the range has no packed offsets, and does not check
// that the packs still exist.
func (s *Store) Extents(ctx context.Context, m *Manifest, within OffsetRange) (extents []pack.Extent, hole OffsetRange, err error) {
	if !m.packedWithin(within.First, within.Next) {
		return nil, hole, nil
	}
	err = s.packs.Search(ctx, m.Shard, func(entries []pack.Entry) error {
		if extents, hole = m.resolve(entries, within.First, within.Next); hole != (OffsetRange{}) {
			return packindex.ErrNoSlice
		}
		return nil
	})
	if err != nil && !errors.Is(err, packindex.ErrNoSlice) {
		return nil, OffsetRange{}, err
	}
	return extents, hole, nil
}

// blockOf returns the block of a slice that holds an offset.
func blockOf(e *pack.Entry, offset meta.Offset) int {
	return sort.Search(len(e.Blocks), func(i int) bool { return e.Blocks[i].NextOffset > offset })
}

// runOf describes an extent as [Store.Runs] does.
func runOf(x pack.Extent) meta.SegmentRef {
	first, last := blockOf(x.Entry, x.First), blockOf(x.Entry, x.Next-1)
	return meta.SegmentRef{
		Key: x.Pack.String(), Size: x.BlockAt(last+1) - x.BlockAt(first), FirstLSN: x.FirstLSN, NextLSN: x.NextLSN,
		FirstOffset: x.First, NextOffset: x.Next, FirstTime: x.FirstTime, LastTime: x.Blocks[last].LastTime,
	}
}

// Runs is [Store.Segments] with the slices between the segments, for decisions about age and size.
// A slice is described by the key of its pack, its offsets, its append times and the size of its
// records; it cannot be read through that reference. Offsets that no slice holds are skipped, but
// then the last pair has a [*DamagedError].
func (s *Store) Runs(ctx context.Context, m *Manifest, from meta.Offset) iter.Seq2[meta.SegmentRef, error] {
	return func(yield func(meta.SegmentRef, error) bool) {
		extents, hole, err := s.Extents(ctx, m, OffsetRange{from, m.NextOffset})
		if err != nil {
			yield(meta.SegmentRef{}, err)
			return
		}
		for ref, err := range s.runs(ctx, m, from, extents) {
			if !yield(ref, err) || err != nil {
				return
			}
		}
		if hole != (OffsetRange{}) {
			yield(meta.SegmentRef{}, s.hole(m.Shard, hole.First, hole.Next))
		}
	}
}

// runs merges a manifest's segments from an offset on with its extents.
func (s *Store) runs(ctx context.Context, m *Manifest, from meta.Offset, extents []pack.Extent) iter.Seq2[meta.SegmentRef, error] {
	return func(yield func(meta.SegmentRef, error) bool) {
		rest := extents
		below := func(end meta.Offset) bool {
			for ; len(rest) > 0 && rest[0].First < end; rest = rest[1:] {
				if !yield(runOf(rest[0]), nil) {
					return false
				}
			}
			return true
		}
		for ref, err := range s.Segments(ctx, m, from) {
			if !below(ref.FirstOffset) || !yield(ref, err) || err != nil {
				return
			}
		}
		below(m.NextOffset)
	}
}

// Batches yields the batches of a manifest that hold the offsets of a range, whether they lie in
// segments or in slices. The first may begin below the range. Errors are those of [Reader.Read], and
// a pair with an error is the last. The entries stay valid.
func (s *Store) Batches(ctx context.Context, m *Manifest, within OffsetRange) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		r := s.NewReader(m, func(context.Context) (*Manifest, error) { return m, nil })
		defer r.Close()
		for at := max(within.First, m.StartOffset); at < within.Next; {
			page, err := r.Read(ctx, at, s.opt.BlockSize)
			if err != nil {
				yield(entry.Entry{}, err)
				return
			}
			for _, e := range page.Entries {
				if e.Offset >= within.Next || !yield(e, nil) {
					return
				}
			}
			if at = page.Next; page.End {
				return
			}
		}
	}
}
