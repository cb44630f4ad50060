package tiering

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/segment"
)

// placeholderSize is the size in the reference of a placeholder. No segment is that small.
const placeholderSize = 1

// Inheritance is what a shard's row says about the history that it continues: segments of
// lineages up to Lineage belong to it as far as the offset Next. An earlier lineage may have
// gone on with other records after the cut. The zero value sets no limit.
type Inheritance struct {
	Lineage meta.Lineage
	Next    meta.Offset
}

// relist finds the segments and slices for the range of a lost list, and adds placeholders for the rest.
// Every segment of a lineage holds committed entries only, so it does not matter whether the
// lost list named that very object.
func (a *auditRun) relist(ctx context.Context, lost *IndexRef) error {
	a.Relisted = true
	found, err := a.describeAll(ctx, lost, nil)
	if err != nil {
		return err
	}
	at, lsn, last := max(lost.FirstOffset, a.m.StartOffset), lost.FirstLSN, lost.FirstTime
	fill := func(next meta.Offset, nextLSN meta.LSN, time meta.Micros) {
		gaps, packed := a.unlisted(at, next)
		a.Packed = append(a.Packed, packed...)
		for i, gap := range gaps {
			// The LSNs of a gap between slices are not known. Each placeholder ends where the next
			// segment begins, and has a key of its own.
			base := min(lsn+meta.LSN(i), nextLSN-1)
			key := SegmentKey{Shard: a.m.Shard, Lineage: a.m.Lineage, Epoch: a.m.Epoch, Base: base}.String()
			a.missing[key] = true
			a.Segments = append(a.Segments, meta.SegmentRef{
				Key: key, Size: placeholderSize, IndexLen: 1, FirstLSN: base, NextLSN: nextLSN, FirstOffset: gap.First, NextOffset: gap.Next,
				FirstTime: time, LastTime: time, FirstEpoch: a.m.Epoch, LastEpoch: a.m.Epoch,
			})
		}
	}
	// A segment may also hold records that the lists before the range have in slices.
	found = slices.DeleteFunc(found, func(r meta.SegmentRef) bool { return a.m.packedWithin(r.FirstOffset, r.NextOffset) })
	for _, ref := range a.generations(found).bestCover(found, at) {
		fill(ref.FirstOffset, ref.FirstLSN, ref.FirstTime)
		a.Segments = append(a.Segments, ref)
		at, lsn, last = ref.NextOffset, ref.NextLSN, ref.LastTime
	}
	fill(lost.NextOffset, lost.NextLSN, max(last, lost.LastTime))
	return nil
}

// standsFor reports whether a reference is a placeholder for the segment that starts at an LSN.
// The listing may only have omitted that segment, so it is not garbage.
func standsFor(ref *meta.SegmentRef, base meta.LSN) bool {
	return ref.Size == placeholderSize && ref.FirstLSN <= base && base < ref.NextLSN
}

// reappeared reports whether the listing shows a segment or a slice for which a reference is a placeholder.
func (a *auditRun) reappeared(ref *meta.SegmentRef) bool {
	if ref.Size != placeholderSize {
		return false
	}
	for key := range a.listed {
		if k, err := ParseSegmentKey(key); err == nil && standsFor(ref, k.Base) {
			return true
		}
	}
	_, packed := a.unlisted(max(ref.FirstOffset, a.m.StartOffset), ref.NextOffset)
	return len(packed) > 0
}

// describeAll reads the footers of the listed segments that may belong to a lost list.
func (a *auditRun) describeAll(ctx context.Context, lost *IndexRef, except map[string]bool) ([]meta.SegmentRef, error) {
	var keys []SegmentKey
	written := map[meta.Lineage][]SegmentKey{}
	for key := range a.listed {
		k, err := ParseSegmentKey(key)
		if err != nil || k.Lineage > a.m.Lineage || a.restoredOf(k.Lineage) == 0 {
			continue
		}
		written[k.Lineage] = append(written[k.Lineage], k)
		if k.Base >= lost.FirstLSN && k.Base < lost.NextLSN && !except[key] && !a.s.wasGivenUp(key) {
			keys = append(keys, k)
		}
	}
	begins, err := a.begins(ctx, written)
	if err != nil {
		return nil, err
	}
	refs, compactions := make([]meta.SegmentRef, len(keys)), make([]*segment.Compaction, len(keys))
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(auditRequests)
	for i, k := range keys {
		requests.Go(func() (err error) {
			if refs[i], compactions[i], err = a.auditor.describe(ctx, k.String()); missingOrCorrupt(err) {
				return nil
			}
			return err
		})
	}
	if err := requests.Wait(); err != nil {
		return nil, err
	}
	var found []meta.SegmentRef
	for i, ref := range refs {
		belongs := a.m.live(ref.NextOffset) && ref.NextLSN <= lost.NextLSN && ref.NextOffset <= lost.NextOffset
		needs := ref.NextOffset // A compacted segment also needs the records that replaced the removed ones.
		if c := compactions[i]; c != nil {
			a.compactions[ref.Key], needs = c, max(needs, c.Horizon)
		}
		belongs = belongs && needs <= min(a.m.NextOffset, a.restoredOf(keys[i].Lineage))
		if own := keys[i].Lineage; own <= a.base.Lineage && a.base.Lineage < a.m.Lineage {
			belongs = belongs && needs <= a.base.Next
		}
		for later, begin := range begins {
			belongs = belongs && (later <= keys[i].Lineage || ref.NextLSN <= begin)
		}
		if belongs {
			found = append(found, ref)
		}
	}
	return found, nil
}

// describe makes the reference to a segment from the object alone.
func (a *Auditor) describe(ctx context.Context, key string) (meta.SegmentRef, *segment.Compaction, error) {
	info, err := a.s.bucket.Head(ctx, key)
	if err != nil {
		return meta.SegmentRef{}, nil, err
	}
	object := &objectReader{ctx, a.s, key, info.Size}
	x, err := segment.ReadIndex(object, info.Size)
	if err != nil {
		return meta.SegmentRef{}, nil, fmt.Errorf("reading the index of %s: %w", key, notCorrupt(err))
	}
	at := x.StateAt + int64(x.StateLen)
	ref := meta.SegmentRef{
		Key: key, Size: info.Size, CRC: info.CRC32C, IndexAt: at, IndexLen: info.Size - at,
		FirstLSN: x.FirstLSN, NextLSN: x.NextLSN, FirstOffset: x.FirstOffset, NextOffset: x.NextOffset,
		FirstTime: x.FirstTime, LastTime: x.LastTime, FirstEpoch: x.FirstEpoch, LastEpoch: x.LastEpoch,
	}
	if err := isThat(x, &ref); err != nil {
		return meta.SegmentRef{}, nil, fmt.Errorf("object %s: %w", key, err)
	}
	if !info.Checked {
		v := &Salvager{s: a.s, bulk: a.s}
		if ref.CRC, err = v.checksum(ctx, key, info.Size); err != nil {
			return meta.SegmentRef{}, nil, err
		}
	}
	return ref, x.Compaction, nil
}

// bestCover chooses segments that do not overlap and hold the most records from start on, in
// the fewest objects. That prefers a merged segment to its inputs. Later generations of compaction
// count more than fewer objects, so that no deleted key comes back.
func (g generations) bestCover(refs []meta.SegmentRef, start meta.Offset) []meta.SegmentRef {
	slices.SortFunc(refs, func(x, y meta.SegmentRef) int {
		return cmp.Or(cmp.Compare(x.NextOffset, y.NextOffset), cmp.Compare(y.Key, x.Key))
	})
	type cover struct {
		records meta.Offset
		recency float64 // the sum of the generations of its offsets
		objects int
		last    int // the index of its last segment, plus 1
		rest    int // the cover that this segment extends
	}
	best := make([]cover, len(refs)+1) // best[i] uses only refs[:i]
	for i, ref := range refs {
		rest := sort.Search(i, func(j int) bool { return refs[j].NextOffset > ref.FirstOffset })
		n := ref.NextOffset - max(ref.FirstOffset, start)
		with := cover{best[rest].records + n, best[rest].recency + float64(n)*float64(g[ref.Key]), best[rest].objects + 1, i + 1, rest}
		if best[i+1] = best[i]; cmp.Or(cmp.Compare(with.records, best[i].records), cmp.Compare(with.recency, best[i].recency), best[i].objects-with.objects) > 0 {
			best[i+1] = with
		}
	}
	var chosen []meta.SegmentRef
	for c := best[len(refs)]; c.last > 0; c = best[c.rest] {
		chosen = append(chosen, refs[c.last-1])
	}
	slices.Reverse(chosen)
	return chosen
}

// SegmentState returns the shard state in a segment's footer.
//
// To rebuild a shard, use [Salvager.Outline].
func (a *Auditor) SegmentState(ctx context.Context, ref *meta.SegmentRef) ([]byte, error) {
	object := &objectReader{ctx, a.s, ref.Key, ref.Size}
	x, err := segment.ReadIndex(object, ref.Size)
	if err != nil {
		return nil, fmt.Errorf("reading the index of %s: %w", ref.Key, err)
	}
	return segment.ReadState(object, x)
}
