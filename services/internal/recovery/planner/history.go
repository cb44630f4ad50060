package planner

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// This file is the only one that infers history. From format level 4 on, the journal and the snapshots record it.

// currentOf returns the timeline that a shard had in the last cluster that held it.
func (b *basis) currentOf(sh *Shard) meta.Timeline {
	lineage := meta.NewLineage(sh.stream.bases.Generation, 0)
	for _, t := range sh.timelines {
		lineage = max(lineage, t.Lineage)
	}
	for id := range b.marks(sh) {
		lineage = max(lineage, id.Lineage)
	}
	return sh.timelineOf(max(lineage, sh.expected.Lineage))
}

// timelineOf returns what is proven of a lineage's history. It has no forks if nothing is.
func (sh *Shard) timelineOf(lineage meta.Lineage) meta.Timeline {
	if i := slices.IndexFunc(sh.timelines, func(t meta.Timeline) bool { return t.Lineage == lineage }); i >= 0 {
		return sh.timelines[i]
	}
	best := sh.infer(lineage)
	for _, t := range sh.timelines { // A later timeline has the forks of an earlier one, but only as far as they agree.
		f, known := t.Find(lineage)
		earlier := meta.Timeline{Lineage: lineage}
		for _, g := range t.Forks {
			if g.Next = min(g.Next, f.Next); known && g.Lineage < lineage {
				g.Discarded = g.Discarded || f.Discarded
				earlier.Forks = append(earlier.Forks, g)
			}
		}
		if _, ancestry := earlier.Parent(lineage); ancestry && f.Next > 0 {
			return earlier
		} else if len(best.Forks) == 0 {
			best = earlier
		}
	}
	return best
}

// infer finds a lineage's parent in the cuts and slices of packs, or else in the base that its cluster began with.
func (sh *Shard) infer(lineage meta.Lineage) meta.Timeline {
	t, bases := tiering.CompleteTimeline(meta.Timeline{Lineage: lineage}, sh.Entries), sh.stream.bases
	parent, found := t.Parent(lineage)
	base := bases.ByShard[sh.Of.Shard]
	if generation := lineage.Generation(); !found && generation > 1 && generation == bases.Generation && base.Lineage.Generation() < generation {
		parent, found = meta.Fork{Lineage: base.Lineage, Mark: base.Mark, Next: base.Next}, true
	}
	if !found {
		return t
	}
	return sh.timelineOf(parent.Lineage).Branch(lineage, parent.Mark, parent.Next)
}

// generationOf returns the highest generation that has written to a stream.
func (b *basis) generationOf(s *Stream) (generation uint32) {
	for _, sh := range s.Shards {
		generation = max(generation, sh.lastSegment.Lineage.Generation())
		for id := range b.marks(sh) {
			generation = max(generation, id.Lineage.Generation())
		}
		if sh.tail != nil {
			generation = max(generation, sh.tail.Lineage.Generation())
		}
	}
	return generation
}
