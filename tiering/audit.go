package tiering

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/segment"
)

// auditRequests is how many requests an audit sends at once.
const auditRequests = 16

// OffsetRange is the offsets from First up to, but not including, Next.
type OffsetRange struct{ First, Next meta.Offset }

// Auditor searches the bucket for the missing and damaged objects of a shard, and for the segments and
// slices that can stand in for a lost list. It writes nothing. It is safe for concurrent use.
type Auditor struct {
	s *Store
	// timelines limit the objects of a shard to those of its own history. See [Salvager.Follow].
	timelines map[meta.ShardID]meta.Timeline
}

// Audit says which of a shard's archived records the bucket still has.
type Audit struct {
	// Segments and Packed cover the archived offsets without a gap. A run of offsets for which no segment
	// is known any more has a placeholder, whose key names no object.
	Segments []meta.SegmentRef
	Packed   []PackedRange
	// Relisted is true if the manifest or an index object is missing, or the segment of a
	// placeholder is back, so that segments had to be found by a listing.
	Relisted bool

	holes       []OffsetRange // the offsets of Packed that no pack holds
	missing     map[string]bool
	compactions map[string]*segment.Compaction // of the compacted segments that a listing found, by key
	run         *auditRun
}

// Lost returns the runs of offsets, from start on, whose segments or slices are missing.
func (a *Audit) Lost(start meta.Offset) (lost []OffsetRange) {
	all := slices.Clone(a.holes)
	for i := range a.Segments {
		if ref := &a.Segments[i]; a.missing[ref.Key] {
			all = append(all, OffsetRange{ref.FirstOffset, ref.NextOffset})
		}
	}
	slices.SortStableFunc(all, func(x, y OffsetRange) int { return cmp.Compare(x.Next, y.Next) })
	for _, r := range all {
		switch n := len(lost); {
		case r.Next <= start:
		case n > 0 && lost[n-1].Next >= r.First:
			lost[n-1].Next = r.Next
		default:
			lost = append(lost, OffsetRange{max(r.First, start), r.Next})
		}
	}
	return lost
}

// unnamed describes the listed segments of the shard's history that the audit does not name.
func (a *Audit) unnamed(ctx context.Context) ([]meta.SegmentRef, error) {
	named := map[string]bool{}
	for i := range a.Segments {
		named[a.Segments[i].Key] = true
	}
	m := a.run.m
	found, err := a.run.describeAll(ctx, &IndexRef{FirstLSN: 1, NextLSN: m.ArchivedEnd, NextOffset: m.NextOffset}, named)
	return slices.DeleteFunc(found, func(ref meta.SegmentRef) bool {
		k, _ := ParseSegmentKey(ref.Key)
		return !a.run.continues(k.Lineage, ref.NextOffset)
	}), err
}

// LastIntact returns the newest segment that the bucket has, or nil.
func (a *Audit) LastIntact() *meta.SegmentRef {
	for i := len(a.Segments) - 1; i >= 0; i-- {
		if !a.missing[a.Segments[i].Key] {
			return &a.Segments[i]
		}
	}
	return nil
}

// CheckManifest checks every object that a manifest names. An object counts as missing only
// if the store answers "not found" to a request for its key, or it is truncated; any other failure is an error.
// Base is the range of the shard's row that limits what earlier lineages may contribute.
func (a *Auditor) CheckManifest(ctx context.Context, m *Manifest, base Inheritance) (*Audit, error) {
	return a.auditLists(ctx, m, base, new(IndexRef))
}

// auditLists also finds the segments and slices of a range that follows the manifest's lists.
func (a *Auditor) auditLists(ctx context.Context, m *Manifest, base Inheritance, rest *IndexRef) (*Audit, error) {
	run, err := a.begin(ctx, m, base)
	if err != nil {
		return nil, err
	}
	if err := run.indexes(ctx, m.Older); err != nil {
		return nil, err
	}
	if err := run.add(ctx, m.Segments); err != nil {
		return nil, err
	}
	if rest.FirstOffset < rest.NextOffset {
		if err := run.relist(ctx, rest); err != nil {
			return nil, err
		}
	}
	return run.finish(ctx)
}

// CheckSegments is [Auditor.CheckManifest] for a manifest that is lost. Outline has that
// manifest's fields but for its lists, which are rebuilt from the segments in the bucket.
func (a *Auditor) CheckSegments(ctx context.Context, outline *Manifest, base Inheritance) (*Audit, error) {
	run, err := a.begin(ctx, outline, base)
	if err != nil {
		return nil, err
	}
	whole := IndexRef{FirstLSN: 1, NextLSN: outline.ArchivedEnd, FirstOffset: outline.StartOffset, NextOffset: outline.NextOffset}
	if err := run.relist(ctx, &whole); err != nil {
		return nil, err
	}
	return run.finish(ctx)
}

// auditRun is the audit of one manifest while it runs.
type auditRun struct {
	Audit
	auditor *Auditor
	s       *Store
	m       *Manifest
	base    Inheritance
	listed  map[string]int64 // the sizes of the shard's segments, by key
	// entries are the shard's slices. They stand in for segments that a listing does not find.
	entries  []pack.Entry
	timeline meta.Timeline
}

func (a *Auditor) begin(ctx context.Context, m *Manifest, base Inheritance) (*auditRun, error) {
	run := &auditRun{Audit: Audit{missing: map[string]bool{}, compactions: map[string]*segment.Compaction{}}, auditor: a, s: a.s, m: m, base: base, listed: map[string]int64{}}
	for info, err := range a.s.bucket.List(ctx, segmentPrefix(m.Shard), "") {
		if err != nil {
			return nil, err
		}
		run.listed[info.Key] = info.Size
	}
	run.run = run
	var err error
	run.entries, err = a.s.packs.Slices(ctx, m.Shard)
	run.timeline = a.timelineOf(m.Shard, m.Lineage, run.entries)
	if f := a.timelines[m.Shard].Continued(m.Lineage); base == (Inheritance{}) {
		run.base = Inheritance{f.Lineage, f.Next}
	}
	return run, err
}

func (a *auditRun) add(ctx context.Context, refs []meta.SegmentRef) error {
	for i := range refs {
		switch r := &refs[i]; {
		case !a.m.live(r.NextOffset):
		case a.reappeared(r):
			gap := IndexRef{FirstLSN: r.FirstLSN, NextLSN: r.NextLSN, FirstOffset: r.FirstOffset, NextOffset: r.NextOffset, FirstTime: r.FirstTime, LastTime: r.LastTime}
			if err := a.relist(ctx, &gap); err != nil {
				return err
			}
		default:
			a.Segments = append(a.Segments, *r)
		}
	}
	return nil
}

func (a *auditRun) indexes(ctx context.Context, refs []IndexRef) error {
	for i := range refs {
		ref := &refs[i]
		if !a.m.live(ref.NextOffset) {
			continue
		}
		// The cache may hold an index object that the bucket has lost.
		_, err := a.s.bucket.Head(ctx, ref.Key)
		var x *indexObject
		if err == nil {
			x, err = a.s.list(ctx, ref)
		}
		if missingOrCorrupt(err) {
			err = a.relist(ctx, ref)
		} else if err == nil {
			if err = a.indexes(ctx, x.Indexes); err == nil {
				err = a.add(ctx, x.Segments)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// finish asks for each segment that the listing did not show, because an omission proves nothing.
func (a *auditRun) finish(ctx context.Context) (_ *Audit, err error) {
	a.Packed = slices.Concat(a.Packed, a.m.Packed)
	slices.SortFunc(a.Packed, func(x, y PackedRange) int { return cmp.Compare(x.First, y.First) })
	if a.holes, _, err = a.auditor.missingSlices(ctx, a.m.Shard, a.Packed); err != nil {
		return nil, err
	}
	gone := make([]bool, len(a.Segments))
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(auditRequests)
	for i := range a.Segments {
		key := a.Segments[i].Key
		if size, ok := a.listed[key]; ok && size >= a.Segments[i].Size || a.missing[key] {
			continue
		}
		requests.Go(func() error {
			// A truncated segment has lost its index, without which no block can be verified.
			info, err := a.s.bucket.Head(ctx, key)
			if gone[i] = missing(err) || err == nil && info.Size < a.Segments[i].Size; gone[i] {
				return nil
			}
			return err
		})
	}
	if err := requests.Wait(); err != nil {
		return nil, err
	}
	for i := range gone {
		if gone[i] {
			a.missing[a.Segments[i].Key] = true
		}
	}
	return &a.Audit, nil
}

// MissingAt returns the key of the object that holds, or lists, the first record of a manifest
// at or after an offset, if the store reports that object as not found. Otherwise it returns "".
// For a packed record that no directory lists, the key is the folder of the packs.
func (a *Auditor) MissingAt(ctx context.Context, m *Manifest, offset meta.Offset) (key string, err error) {
	if at := max(offset, m.StartOffset); m.packedWithin(at, at+1) {
		_, key, err = a.missingSlices(ctx, m.Shard, clipPacked(m.Packed, at, at+1))
		return key, err
	}
	ref, err := a.s.find(ctx, m, aboveOffset(max(offset, m.StartOffset)))
	if index, ok := errors.AsType[*missingError](err); ok {
		return index.key, nil
	}
	if err != nil || ref == nil {
		return "", err
	}
	if _, err = a.s.bucket.Head(ctx, ref.Key); missing(err) {
		return ref.Key, nil
	}
	return "", err
}
