package tiering

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/packindex"
)

// PackedRange is a range of offsets, [First, Next), whose records lie in packs. They belong to the
// history of Lineage, so they are in its slices or in those of the lineages that it continues
// ([pack.Resolve]).
type PackedRange struct {
	Lineage     meta.Lineage
	First, Next meta.Offset
}

// StoredID names the manifest object that lists m's segments: m itself, unless it is derived. It
// is zero if the shard has had nothing but slices.
func (m *Manifest) StoredID() ManifestID {
	if m.Derived {
		return m.Stored
	}
	return m.ID()
}

// StoredKey returns the key of the object that [Manifest.StoredID] names, or "" if there is none.
func (m *Manifest) StoredKey() string {
	if id := m.StoredID(); !id.IsZero() {
		return ManifestKey(m.Shard, id)
	}
	return ""
}

// packedWithin reports whether any offset of [first, next) is packed.
func (m *Manifest) packedWithin(first, next meta.Offset) bool {
	i := sort.Search(len(m.Packed), func(i int) bool { return m.Packed[i].Next > first })
	return first < next && i < len(m.Packed) && m.Packed[i].First < next
}

func (m *Manifest) checkPacked() error {
	at := m.StartOffset
	for _, r := range m.Packed {
		if r.First < at || r.Next <= r.First || r.Next > m.NextOffset || r.Lineage > m.Lineage {
			return fmt.Errorf("the packed range [%d, %d) of lineage %s is out of order", r.First, r.Next, meta.Hex(r.Lineage))
		}
		at = r.Next
	}
	for i := range m.Segments {
		if s := &m.Segments[i]; m.packedWithin(s.FirstOffset, s.NextOffset) {
			return fmt.Errorf("segment %s overlaps a packed range", s.Key)
		}
	}
	return nil
}

// clipPacked returns a copy of the parts of ranges that lie within [first, next).
func clipPacked(ranges []PackedRange, first, next meta.Offset) (clipped []PackedRange) {
	for _, r := range ranges {
		if r.First, r.Next = max(r.First, first), min(r.Next, next); r.First < r.Next {
			clipped = append(clipped, r)
		}
	}
	return clipped
}

// joinPacked returns a copy of ranges in which the neighbours of one lineage are joined.
func joinPacked(ranges []PackedRange) (joined []PackedRange) {
	for _, r := range ranges {
		if n := len(joined); n > 0 && joined[n-1].Next == r.First && joined[n-1].Lineage == r.Lineage {
			joined[n-1].Next = r.Next
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// SliceHeader returns the header of a slice mark. The arguments are those of [Next]. The append
// times are left zero, because only the records have them.
func SliceHeader(shard meta.ShardID, head entry.Header, mark *entry.MarkPayload, vector meta.Vector) (pack.Header, error) {
	s := mark.Slice
	if s == nil {
		return pack.Header{}, meta.Invalidf("mark at LSN %d of %s is not a slice mark", head.LSN, shard)
	}
	h := pack.Header{
		Shard: shard, Lineage: head.Lineage, FirstMark: head.LSN, Mark: head.LSN, Epoch: head.Epoch, Level: mark.Level,
		Parent: pack.MarkID{Lineage: s.ParentLineage, Mark: mark.Parent}, Stored: pack.MarkID{Lineage: s.ManifestLineage, Mark: s.ManifestMark},
		FirstLSN: mark.Start, NextLSN: mark.End, FirstOffset: s.FirstOffset, NextOffset: s.NextOffset, StartOffset: mark.StartOffset,
		Row: readBytes(mark.Row),
	}
	pair, err := covering(vector, mark.End, shard)
	if len(pair) > 0 {
		h.Vector = pair[0]
	}
	return h, err
}

// NewSlice makes the slice of a committed slice mark from the log entries of its range. They may
// omit trimmed batches, and may be nil if no other batch is left. If a readable record is missing,
// the error is a [meta.ErrCorrupt]. The slice aliases the mark's row and state.
func NewSlice(shard meta.ShardID, head entry.Header, mark *entry.MarkPayload, vector meta.Vector, entries iter.Seq2[entry.Entry, error]) (*pack.Slice, error) {
	return NewSliceIn(nil, shard, head, mark, vector, entries)
}

// NewSliceIn is [NewSlice] with the memory of [pack.NewSliceIn].
func NewSliceIn(room []byte, shard meta.ShardID, head entry.Header, mark *entry.MarkPayload, vector meta.Vector, entries iter.Seq2[entry.Entry, error]) (*pack.Slice, error) {
	h, err := SliceHeader(shard, head, mark, vector)
	if err != nil {
		return nil, err
	}
	s, err := pack.NewSliceIn(room, h, entries, mark.State)
	if err == nil && (s.FirstOffset < h.FirstOffset || s.FirstOffset > max(h.FirstOffset, h.StartOffset)) {
		return nil, meta.Errorf(meta.ErrCorrupt, "mark at LSN %d of %s archives from offset %d, but its batches begin at %d", h.Mark, shard, h.FirstOffset, s.FirstOffset)
	}
	return s, err
}

// Derive returns the manifest of a slice's mark, with the given state. The segments come from
// base, which is the manifest that h.Stored names or an earlier one that was derived from it, and
// nil if h.Stored is zero. All later offsets are packed.
//
// The result depends neither on the slices in between nor on how they have been joined.
func Derive(base *Manifest, h *pack.Header, state []byte) (*Manifest, error) {
	m := &Manifest{
		Shard: h.Shard, Lineage: h.Lineage, Mark: h.Mark, Epoch: h.Epoch, Level: h.Level,
		ArchivedEnd: h.NextLSN, StartOffset: h.StartOffset, NextOffset: h.NextOffset,
		Row: readBytes(h.Row), State: readBytes(state), Derived: true, Stored: ManifestID(h.Stored),
	}
	if h.FirstMark == h.Mark { // A joined slice knows only the parent of its first mark.
		m.Parent = ManifestID(h.Parent)
	}
	if h.Vector != (meta.EpochStart{}) {
		m.Vector = meta.Vector{h.Vector}
	}
	if base == nil {
		base = &Manifest{Shard: h.Shard}
	}
	if m.StoredNext = base.NextOffset; base.Derived {
		m.StoredNext = base.StoredNext
	}
	switch {
	case base.Shard != m.Shard || base.StoredID() != m.Stored:
		return nil, meta.Invalidf("the slice of mark %d of %s follows the manifest of mark %d: got that of mark %d of %s", m.Mark, m.Shard, m.Stored.Mark, base.StoredID().Mark, base.Shard)
	case m.StoredNext > m.NextOffset || base.StartOffset > m.StartOffset:
		return nil, meta.Errorf(meta.ErrCorrupt, "the slice of mark %d of %s has the offsets [%d, %d), which do not follow [%d, %d) at mark %d",
			m.Mark, m.Shard, m.StartOffset, m.NextOffset, base.StartOffset, base.NextOffset, base.Mark)
	}
	m.Older, m.Segments, m.Compaction = slices.Clone(base.Older), slices.Clone(base.Segments), base.Compaction
	m.Packed = append(clipPacked(base.Packed, 0, m.StoredNext), PackedRange{m.Lineage, m.StoredNext, m.NextOffset})
	m.dropTrimmed()
	if err := m.validate(); err != nil {
		return nil, err
	}
	return m, nil
}

// nextSlice is [Next] for a slice mark whose parent has been checked.
func nextSlice(shard meta.ShardID, parent *Manifest, head entry.Header, mark *entry.MarkPayload, vector meta.Vector) (*Step, error) {
	h, err := SliceHeader(shard, head, mark, vector)
	if err != nil {
		return nil, err
	}
	end := meta.Offset(0)
	if parent != nil {
		end = parent.NextOffset
	}
	if h.FirstOffset < end || h.FirstOffset > max(end, h.StartOffset) {
		return nil, meta.Errorf(meta.ErrCorrupt, "mark at LSN %d of %s archives from offset %d: its parent ends at %d", h.Mark, shard, h.FirstOffset, end)
	}
	m, err := Derive(parent, &h, mark.State)
	if err != nil {
		return nil, err
	}
	return &Step{Manifest: m}, nil
}

// LoadDerived is [Store.LoadManifest] for a mark that is known to have a slice, which saves a
// request. The error is a [bucket.ErrNotExist] once the mark has been joined with later ones or has
// lost its state, or the manifest under it has been deleted.
func (s *Store) LoadDerived(ctx context.Context, shard meta.ShardID, id ManifestID) (*Manifest, error) {
	var found *pack.Entry
	var state []byte
	err := s.packs.Search(ctx, shard, func(entries []pack.Entry) error {
		err := packindex.ErrNoSlice
		for i := range entries {
			if found = &entries[i]; found.ID() != pack.MarkID(id) || found.Stateless {
				continue
			}
			if state, err = s.packs.LoadState(ctx, found); !packindex.Unusable(err) {
				break
			}
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("mark %d in lineage %s of %s: %w", id.Mark, meta.Hex(id.Lineage), shard, err)
	}
	return deriveStored(ctx, s, found.Header, state)
}

// deriveStored is [Derive] from the manifest object that a header names.
func deriveStored(ctx context.Context, s *Store, h pack.Header, state []byte) (_ *Manifest, err error) {
	var stored *Manifest
	if !h.Stored.IsZero() {
		if stored, err = s.LoadStored(ctx, h.Shard, ManifestID(h.Stored)); err != nil {
			return nil, err
		}
	}
	h.Row = slices.Clone(h.Row)
	return Derive(stored, &h, state)
}

// sliceFinder returns all entries of a shard that a search of the packs finds.
type sliceFinder func(context.Context, meta.ShardID) ([]pack.Entry, error)

// newestMark returns the newest mark of a lineage that has a slice, or the zero id.
func (find sliceFinder) newestMark(ctx context.Context, shard meta.ShardID, lineage meta.Lineage) (id ManifestID, err error) {
	entries, err := find(ctx, shard)
	for i := range entries {
		if e := &entries[i]; e.Lineage == lineage && !e.Stateless && e.Mark > id.Mark {
			id = ManifestID(e.ID())
		}
	}
	return id, err
}
