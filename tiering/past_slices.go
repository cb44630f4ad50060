package tiering

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// Loss is archived data that a restore cannot find.
type Loss struct {
	Shard   meta.ShardID // zero if it is not known which shards are affected
	Offsets OffsetRange  // zero if they are not known
	Why     string
}

func (l Loss) String() string {
	switch {
	case l.Shard == meta.ShardID{}:
		return l.Why
	case l.Offsets == OffsetRange{}:
		return fmt.Sprintf("shard %s: %s", l.Shard, l.Why)
	}
	return fmt.Sprintf("shard %s, offsets %d to %d: %s", l.Shard, l.Offsets.First, l.Offsets.Next-1, l.Why)
}

// newestMarks returns each shard's newest slice or cut, or the expected mark if that is newer.
// A cut has the mark 0. The receiver may be nil.
func (p *Packs) newestMarks(expected map[meta.ShardID]ManifestID) map[meta.ShardID]ManifestID {
	if p == nil {
		return nil
	}
	marks := make(map[meta.ShardID]ManifestID, len(expected))
	maps.Copy(marks, expected)
	maps.DeleteFunc(marks, func(_ meta.ShardID, id ManifestID) bool { return id.IsZero() })
	for i := range p.Entries {
		if e := &p.Entries[i]; older(marks[e.Shard], ManifestID(e.ID())) {
			marks[e.Shard] = ManifestID(e.ID())
		}
	}
	return marks
}

// withMarks adds marks to a listing of manifests, each after the manifests of its shard unless one
// of those is as new. The added ones have the size 0. It changes marks.
func withMarks(listed []ManifestInfo, marks map[meta.ShardID]ManifestID) (all []ManifestInfo) {
	if len(marks) == 0 {
		return listed
	}
	for i, info := range listed {
		if all = append(all, info); i+1 < len(listed) && listed[i+1].Shard == info.Shard {
			continue
		}
		if id := marks[info.Shard]; older(info.ID, id) {
			all = append(all, ManifestInfo{Shard: info.Shard, ID: id})
		}
		delete(marks, info.Shard)
	}
	for shard, id := range marks {
		all = append(all, ManifestInfo{Shard: shard, ID: id})
	}
	return all
}

// followCuts replaces each cut by the mark that it continues, which may be none.
func (p *Packs) followCuts(newest []ManifestInfo) {
	for i, info := range newest {
		if info.ID.Mark == 0 {
			newest[i].ID = ManifestID(plan.Choose(p.of(info.Shard)))
		}
	}
}

// readShard describes a shard at a mark. If the mark is lost, it describes the newest ancestor
// that is left, or returns the zero value if there is none. It reads no slice.
func (s *Store) readShard(ctx context.Context, packs *Packs, info ManifestInfo) (_ PastShard, losses []Loss, err error) {
	entries := packs.of(info.Shard)
	for id := info.ID; !id.IsZero(); {
		var m *Manifest
		if slice := plan.State(entries, pack.MarkID(id)); slice != nil && (info.Size == 0 || id != info.ID) {
			m, losses, err = s.deriveWithoutState(ctx, slice)
		} else { // A repair may have stored a manifest for a slice's mark.
			m, err = s.LoadStored(ctx, info.Shard, id)
		}
		switch {
		case err == nil && id == info.ID:
			return slim(m), losses, nil
		case err == nil:
			return slim(m), append(losses, lostMark(info, m.NextOffset)), nil
		case packs == nil || !missing(err):
			return PastShard{}, nil, err
		}
		if id, err = s.markBefore(ctx, info.Shard, entries, id); err != nil {
			return PastShard{}, nil, err
		}
	}
	return PastShard{}, []Loss{lostMark(info, 0)}, nil
}

func lostMark(info ManifestInfo, next meta.Offset) Loss {
	return Loss{Shard: info.Shard, Why: fmt.Sprintf("archive mark %d of lineage %s has neither a slice nor a manifest, so the shard can only continue at offset %d",
		info.ID.Mark, meta.Hex(info.ID.Lineage), next)}
}

// markBefore returns the newest ancestor of a mark that may be readable, or the zero id.
func (s *Store) markBefore(ctx context.Context, shard meta.ShardID, entries []pack.Entry, id ManifestID) (before ManifestID, err error) {
	consider := func(c ManifestID) {
		if c.Lineage == id.Lineage && c.Mark != 0 && older(c, id) && older(before, c) {
			before = c
		}
	}
	for info, err := range s.bucket.List(ctx, manifestPrefix(shard), "") {
		if err != nil {
			return ManifestID{}, err
		}
		if f, err := parseManifestKey(info.Key); err == nil && f.Depth < 0 {
			consider(f.ID)
		}
	}
	for i := range entries {
		if !entries[i].Stateless {
			consider(ManifestID(entries[i].ID()))
		}
	}
	if before.IsZero() {
		parent, _, _ := pack.Origin(entries, id.Lineage)
		before = ManifestID(parent)
	}
	return before, nil
}

// deriveWithoutState returns the manifest of a slice's mark. If the manifest under it is lost,
// all offsets count as packed.
func (s *Store) deriveWithoutState(ctx context.Context, slice *pack.Entry) (_ *Manifest, losses []Loss, err error) {
	var stored *Manifest
	h := slice.Header
	if !h.Stored.IsZero() {
		if stored, err = s.LoadStored(ctx, h.Shard, ManifestID(h.Stored)); missing(err) {
			if rebuilt, err := s.LoadStored(ctx, h.Shard, ManifestID(h.ID())); !missing(err) {
				return rebuilt, nil, err
			}
			losses = []Loss{{Shard: h.Shard, Why: fmt.Sprintf("manifest %s is missing, so the shard stays offline until `varve stream repair %s` rebuilds it",
				ManifestKey(h.Shard, ManifestID(h.Stored)), h.Shard.Stream)}}
			h.Stored = pack.MarkID{}
		} else if err != nil {
			return nil, nil, err
		}
	}
	m, err := Derive(stored, &h, nil)
	return m, losses, err
}

// countSlices adds a shard's packed records to its size and age, and returns the gaps among them.
func (p *Packs) countSlices(shard *PastShard) (losses []Loss) {
	entries := p.of(shard.Shard)
	extents, _ := shard.resolve(entries, shard.StartOffset, shard.NextOffset)
	for _, x := range extents {
		run := runOf(x)
		shard.Newest = max(shard.Newest, run.LastTime)
		if shard.Bytes += uint64(run.Size); shard.Oldest == 0 || run.LastTime < shard.Oldest {
			shard.Oldest = run.LastTime
		}
	}
	for _, r := range shard.Packed {
		for _, gap := range plan.Gaps(entries, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
			losses = append(losses, Loss{shard.Shard, OffsetRange{gap.First, gap.Next}, "no pack holds these records"})
		}
	}
	return losses
}

// addSlices completes p.Shards, which were read for the given marks with the given losses. It adds
// what their slices hold, and moves those that continue from no mark to p.Empty.
func (p *Past) addSlices(marks []ManifestInfo, losses [][]Loss) {
	if p.Packs != nil {
		p.Losses = slices.Clone(p.Packs.losses)
	}
	for i := range p.Shards {
		shard := &p.Shards[i]
		if shard.Mark == 0 {
			p.Empty = append(p.Empty, marks[i].Shard)
		} else if p.Packs != nil && len(losses[i]) == 0 && !shard.StoredID().IsZero() {
			p.Packs.shards = append(p.Packs.shards, *shard)
		}
		p.Losses = append(append(p.Losses, losses[i]...), p.Packs.countSlices(shard)...)
	}
	p.Shards = slices.DeleteFunc(p.Shards, func(s PastShard) bool { return s.Mark == 0 })
}
