package tiering

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// History limits the objects that belong to a shard.
type History struct {
	// Through is the last mark. The objects of its lineage count as far as it.
	Through ManifestID
	// Fresh says that it continues nothing from the lineages before this one.
	Fresh meta.Lineage
}

// Outline describes a shard as far as its readable objects go.
type Outline struct {
	// Manifest has the lists of the newest readable manifest, so they may end before its next offset.
	// Its state is the newest readable one, and may be nil. So may its row.
	Manifest
	// stateEnd is the LSN before which the state has all entries. stateMark is set if it is a mark's state.
	stateEnd, stateMark meta.LSN
	// LastTime is the append time of the newest record that was seen.
	LastTime meta.Micros
	// TrimUnproven says that the start offset in the state may come from a trim that a restore has undone.
	TrimUnproven bool

	listed       meta.Offset // where the lists end
	base         Inheritance
	stateLineage meta.Lineage
}

// remnant is a manifest, a slice or a segment, as a witness of its shard.
type remnant struct {
	*Manifest
	lists bool // the manifest's lists are complete
	last  meta.Micros
	// compacted marks a segment that may cover old records of an earlier lineage.
	compacted    bool
	trimUnproven bool
}

// Outline finds the furthest point of a history that a manifest, a slice or a segment describes. It
// returns nil if there is none.
func (v *Salvager) Outline(ctx context.Context, shard meta.ShardID, h History) (*Outline, error) {
	keys, _, err := v.s.listKeys(ctx, manifestPrefix(shard), "", 0)
	if err != nil {
		return nil, err
	}
	segments, _, err := v.s.listKeys(ctx, segmentPrefix(shard), "", 0)
	if err != nil {
		return nil, err
	}
	entries, err := v.s.packs.Slices(ctx, shard)
	if err != nil {
		return nil, err
	}
	entries = append(entries, v.spare...)
	pack.Sort(entries)
	var objects []objectKey // newest first
	for _, key := range slices.Concat(keys, segments) {
		if o, ok := parseObjectKey(key); ok {
			objects = append(objects, o)
		}
	}
	slices.SortFunc(objects, func(a, b objectKey) int { return pack.MarkID(b.since).Compare(pack.MarkID(a.since)) })
	var out *Outline
	var end remnant
	var later meta.Lineage
	timeline := v.s.auditor.timelineOf(shard, h.Through.Lineage, entries)
	for through := h.Through; !through.IsZero(); through = h.before(timeline, through.Lineage, objects, entries) {
		limit := through.Mark
		if out != nil && limit == math.MaxInt64 { // Only the later lineage's segments show what it has discarded.
			if limit, err = v.firstAppended(ctx, later, objects); err != nil {
				return nil, err
			}
		}
		later = through.Lineage
		found, err := v.remnants(ctx, shard, through, limit, objects, entries)
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(found, func(a, b remnant) int { return cmp.Compare(b.ArchivedEnd, a.ArchivedEnd) })
		for _, r := range found {
			// A restore may have undone an earlier generation's trim, unless this is the mark that it continued.
			if through.Mark == math.MaxInt64 && r.Lineage.Generation() < h.Through.Lineage.Generation() && r.StartOffset > 0 {
				r.Manifest = new(*r.Manifest)
				r.StartOffset, r.Older, r.Segments, r.Packed = 0, nil, nil, nil
				r.lists, r.trimUnproven = false, true
			}
			if out == nil || end.compacted && r.ArchivedEnd > end.ArchivedEnd {
				next := &Outline{Manifest: *r.Manifest}
				if out != nil {
					next.Lineage, next.Epoch = out.Lineage, out.Epoch
				}
				out, end, next.State = next, r, nil
			}
			if out.add(r) {
				return out, nil
			}
		}
	}
	return out, nil
}

// add takes what the outline still lacks from the next older remnant, and reports whether that was all.
func (o *Outline) add(r remnant) bool {
	if r.NextOffset > o.NextOffset || r.ArchivedEnd > o.ArchivedEnd {
		return false // An earlier lineage went on with other records.
	}
	o.StartOffset, o.LastTime = max(o.StartOffset, r.StartOffset), max(o.LastTime, r.last)
	if o.Row == nil {
		o.Row = r.Row
	}
	if o.State == nil && len(r.State) > 0 {
		o.State, o.stateEnd, o.stateMark, o.stateLineage = r.State, r.ArchivedEnd, r.Mark, r.Lineage
		o.TrimUnproven = r.trimUnproven
	}
	if r.Lineage < o.Lineage && o.base == (Inheritance{}) {
		o.base = Inheritance{r.Lineage, r.NextOffset}
	}
	if r.lists {
		o.Older, o.Segments, o.Packed, o.Compaction, o.listed = r.Older, r.Segments, r.Packed, r.Compaction, r.NextOffset
	}
	return r.lists
}

// before returns the last mark that counts in the lineages before the given one, or zero.
func (h History) before(t meta.Timeline, lineage meta.Lineage, objects []objectKey, entries []pack.Entry) ManifestID {
	if parent, _, found := pack.Origin(entries, lineage); found && parent.Lineage < lineage {
		return ManifestID(parent)
	}
	if slices.ContainsFunc(entries, func(e pack.Entry) bool { return e.IsCut() && e.Lineage == lineage }) {
		return ManifestID{}
	}
	fresh := h.Fresh
	if lineage < fresh {
		fresh = 0
	}
	var earlier ManifestID
	kept := func(o objectKey) bool { return o.since.Lineage < lineage && t.Bound(o.since.Lineage) > 0 }
	if i := slices.IndexFunc(objects, kept); i >= 0 && objects[i].since.Lineage >= fresh {
		earlier = ManifestID{objects[i].since.Lineage, math.MaxInt64}
	}
	if f := t.Continued(lineage); f.Mark != 0 && f.Lineage >= earlier.Lineage {
		return ManifestID{f.Lineage, f.Mark}
	}
	return earlier
}

// remnants returns the newest readable manifest, slices and segments of one lineage, up to a mark. Manifests and
// segments must end at or before limit.
func (v *Salvager) remnants(
	ctx context.Context, shard meta.ShardID, through ManifestID, limit meta.LSN, objects []objectKey, entries []pack.Entry,
) (found []remnant, err error) {
	within := func(id ManifestID) bool {
		return id.Lineage == through.Lineage && id.Mark != 0 && id.Mark <= through.Mark
	}
	var done [GarbageManifest + 1]bool
	for _, o := range objects {
		if !within(o.since) || done[o.kind] || o.kind == GarbageIndex || o.kind == GarbageSegment && o.since.Mark >= limit {
			continue
		}
		r := remnant{lists: true}
		if o.kind == GarbageManifest {
			r.Manifest, err = v.s.LoadStored(ctx, shard, o.since)
		} else {
			r, err = v.segmentRemnant(ctx, o.key)
		}
		if err != nil && !missingOrCorrupt(err) {
			return nil, err
		}
		if err == nil && r.ArchivedEnd <= limit {
			found, done[o.kind] = append(found, r), len(r.State) > 0
		}
	}
	slices.SortStableFunc(found, func(a, b remnant) int { return cmp.Compare(b.Mark, a.Mark) })
	for _, e := range slices.Backward(entries) {
		if !within(ManifestID(e.ID())) || e.Stateless && e.FirstOffset == e.NextOffset {
			continue
		}
		r, err := v.sliceRemnant(ctx, &e)
		if err != nil {
			return nil, err
		}
		if found = append(found, r); r.State != nil {
			break
		}
	}
	return found, nil
}

func (v *Salvager) segmentRemnant(ctx context.Context, key string) (remnant, error) {
	ref, _, err := v.s.auditor.describe(ctx, key)
	if err != nil {
		return remnant{}, err
	}
	x, err := v.s.index(ctx, &ref)
	if err != nil {
		return remnant{}, err
	}
	m := &Manifest{Shard: x.Shard, Lineage: x.Lineage, Epoch: x.Epoch, Level: x.Level, ArchivedEnd: x.NextLSN, NextOffset: x.NextOffset}
	if m.State, err = v.s.state(ctx, &ref, x); missingOrCorrupt(err) {
		m.State, err = nil, nil
	}
	return remnant{Manifest: m, last: x.LastTime, compacted: x.Compaction != nil}, err
}

func (v *Salvager) sliceRemnant(ctx context.Context, e *pack.Entry) (remnant, error) {
	state, err := v.s.packs.LoadState(ctx, e)
	if err != nil && !missingOrCorrupt(err) {
		return remnant{}, err
	}
	m := &Manifest{
		Shard: e.Shard, Lineage: e.Lineage, Mark: e.Mark, Epoch: e.Epoch, Level: e.Level, ArchivedEnd: e.NextLSN,
		StartOffset: e.StartOffset, NextOffset: e.NextOffset, Row: readBytes(e.Row), State: state,
	}
	return remnant{Manifest: m, last: e.LastTime}, nil
}

// Audit finds the segments and slices of an outline, whose start offset the caller may have raised.
func (v *Salvager) Audit(ctx context.Context, o *Outline) (*Audit, error) {
	m := o.Manifest
	m.Older, m.Segments = slices.Clone(m.Older), slices.Clone(m.Segments)
	m.dropTrimmed()
	rest := IndexRef{FirstLSN: 1, NextLSN: m.ArchivedEnd, FirstOffset: o.listed, NextOffset: m.NextOffset, LastTime: o.LastTime}
	if n := len(m.Segments); n > 0 {
		rest.FirstLSN = m.Segments[n-1].NextLSN
	}
	listed, err := v.s.auditor.auditLists(ctx, &m, o.base, &rest)
	if err != nil {
		return nil, err
	}
	listed.Relisted = true
	if o.listed == 0 || len(listed.Lost(m.StartOffset)) == 0 {
		return listed, nil
	}
	// A merge or a compaction may have replaced the segments of the lists.
	m.Packed = nil
	found, err := v.s.auditor.CheckSegments(ctx, &m, o.base)
	if err != nil || CountOffsets(found.Lost(m.StartOffset)) < CountOffsets(listed.Lost(m.StartOffset)) {
		return found, err
	}
	return listed, nil
}

// CountOffsets returns the number of offsets in disjoint ranges.
func CountOffsets(ranges []OffsetRange) (n uint64) {
	for _, r := range ranges {
		n += uint64(r.Next - r.First)
	}
	return n
}

// HasStateOf reports whether the outline's state is proven to be as new as that of a mark. Through is the
// last LSN of a shard that hibernated with that mark, or any lower number.
func (o *Outline) HasStateOf(id ManifestID, through meta.LSN) bool {
	if o.stateLineage != id.Lineage {
		return o.stateLineage > id.Lineage
	}
	// Hibernation ends a log with a close, a mark and its confirmation. If only the previous mark and its
	// confirmation precede those, no entry has changed the state.
	idle := through == id.Mark+1 && o.stateEnd == o.stateMark && o.stateMark+3 == id.Mark
	return idle || o.stateMark >= id.Mark || o.stateEnd >= id.Mark
}
