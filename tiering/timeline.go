package tiering

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// Follow limits the objects of shards to those that belong to their timelines. No other call may be running.
func (v *Salvager) Follow(timelines map[meta.ShardID]meta.Timeline) {
	v.s.auditor.timelines = timelines
}

// CompleteTimeline adds the ancestors that a timeline does not record, as far as a shard's cuts and slices prove
// them. That serves buckets from before format level 4. The ancestor of a lineage that began empty is lineage 0.
func CompleteTimeline(t meta.Timeline, entries []pack.Entry) meta.Timeline {
	oldest := meta.Fork{Lineage: t.Lineage, Next: meta.MaxOffset}
	if i := slices.IndexFunc(t.Forks, func(f meta.Fork) bool { return !f.Discarded }); i >= 0 {
		oldest = t.Forks[i]
	}
	parent, next, found := pack.Origin(entries, oldest.Lineage)
	empty := slices.ContainsFunc(entries, func(e pack.Entry) bool { return e.IsCut() && e.Lineage == oldest.Lineage })
	if !found && !empty || parent.Lineage >= oldest.Lineage || oldest.Next == 0 && oldest.Mark == 0 {
		return t
	}
	for i := range entries { // A restore's cut also counts the records that it took from the logs of a lineage in between.
		if e := &entries[i]; e.IsCut() && e.Parent == parent && e.Lineage < oldest.Lineage {
			next = min(next, e.FirstOffset)
		}
	}
	t.Forks = slices.DeleteFunc(slices.Clone(t.Forks), func(f meta.Fork) bool { return f.Lineage == parent.Lineage })
	t.Forks = append(t.Forks, meta.Fork{Lineage: parent.Lineage, Next: min(next, oldest.Next), Mark: parent.Mark})
	slices.SortFunc(t.Forks, func(a, b meta.Fork) int { return cmp.Compare(a.Lineage, b.Lineage) })
	return CompleteTimeline(t, entries)
}

// timelineOf returns the timeline that a shard follows, or else what its entries prove of a lineage.
func (a *Auditor) timelineOf(shard meta.ShardID, lineage meta.Lineage, entries []pack.Entry) meta.Timeline {
	t := a.timelines[shard]
	if t.Lineage < lineage {
		t = meta.Timeline{Lineage: lineage}
	}
	return CompleteTimeline(t, entries)
}
