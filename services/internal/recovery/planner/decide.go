package planner

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// basis is what the decision knows of the bucket as a whole. Its methods do no I/O.
type basis struct {
	Source
	// Snapshot is the one that the plan uses, or nil. Exact says that everything returns to its state.
	Snapshot *tiering.Snapshot
	Exact    bool
	// Newest is the highest generation that has written to the bucket, apart from an interrupted attempt.
	Newest uint32

	opts Options
	// served is the highest generation of which more than an interrupted restore is known, and uploaded the
	// highest that has stored a segment or a slice.
	served, uploaded uint32
	logs             uint32                    // the generation of the surviving logs, or 0
	snapshotFloor    meta.Incarnation          // of the snapshot's cluster
	archived         map[uint32]owner.Archived // by generation
	dead, purged     map[meta.StreamName]meta.Incarnation
}

// decide returns the incarnations of whole families with their fates, and the marks of the restored shards.
func (b *basis) decide(facts []*fact) ([]*Stream, error) {
	streams, err := b.assemble(facts)
	existing := slices.DeleteFunc(slices.Clone(streams), func(s *Stream) bool { return !s.exists })
	findPurged(streams)
	b.decideUnreached(existing)
	b.decideFates(existing)
	for _, sh := range b.candidates(existing) {
		b.choose(sh)
	}
	return streams, err
}

// candidates returns the shards that restored streams may have.
func (b *basis) candidates(streams []*Stream) (shards []*Shard) {
	for _, s := range streams {
		if s.Fate.restores() && b.Exact {
			shards = append(shards, s.Shards[:s.captured.Shards]...)
		} else if s.Fate.restores() {
			shards = append(shards, s.Shards...)
		}
	}
	return shards
}

// choose sets the mark from which a shard continues.
func (b *basis) choose(sh *Shard) {
	lineage := sh.current.Lineage
	if sh.resumed = b.resumesLogs() && b.untouched(sh); sh.resumed {
		for lineage.Generation() > b.logs {
			lineage = b.lineageBefore(sh, lineage)
		}
		if sh.expected.Lineage > lineage {
			sh.expected = catalog.Base{}
		}
	}
	continued := sh.current.Continued(lineage + 1)
	sh.Chosen = later(tiering.ManifestID{Lineage: continued.Lineage, Mark: continued.Mark}, markOf(sh.expected))
	for id := range b.marks(sh) {
		if id.Lineage == lineage && id.Mark != 0 {
			sh.Chosen = later(sh.Chosen, id)
		}
	}
	// An interrupted attempt may have published its choice.
	if i := slices.IndexFunc(sh.Entries, func(e pack.Entry) bool { return e.IsCut() && b.own(e.Lineage) }); i >= 0 {
		sh.Chosen = tiering.ManifestID(sh.Entries[i].Parent)
	}
	last := sh.lastSegment.Lineage
	sh.open = last != 0 && last >= max(lineage, sh.Chosen.Lineage) && (!sh.resumed || last.Generation() <= b.logs)
	if sh.pinned = b.Exact && (!sh.takesNewest() || b.opts.Goal == ToBackUp); sh.pinned {
		sh.moved = sh.Chosen != markOf(*sh.Captured)
		sh.Chosen, sh.expected, sh.open = markOf(*sh.Captured), *sh.Captured, false
	}
}

// untouched reports whether the clusters after that of the logs have added nothing to a shard that its log lacks. A trim
// or an undelete writes a manifest without an upload. So does a restore, whose base then ends with its mark.
func (b *basis) untouched(sh *Shard) bool {
	base, t := sh.expected, sh.tail
	parent, _ := sh.current.Parent(base.Lineage)
	covered := base.Through == base.Mark && t != nil && t.Lineage >= parent.Lineage && t.State.LSN()+1 >= base.Mark && t.State.NextOffset() >= base.Next
	return !slices.ContainsFunc(append(slices.Clip(sh.manifests), markOf(base)), func(id tiering.ManifestID) bool {
		return id.Lineage.Generation() > b.logs && (!covered || id != markOf(base))
	})
}

// lineageBefore returns the highest lineage of a shard below the given one, or 0.
func (b *basis) lineageBefore(sh *Shard, lineage meta.Lineage) (before meta.Lineage) {
	for _, f := range sh.current.Forks {
		if f.Lineage < lineage {
			before = f.Lineage
		}
	}
	for id := range b.marks(sh) {
		if id.Lineage < lineage && id.Lineage.Generation() == b.logs {
			before = max(before, id.Lineage)
		}
	}
	return before
}

// branch sets the timeline with which a shard continues, once the check has found where it ends.
func (b *basis) branch(sh *Shard) {
	from, mark := sh.current, meta.LSN(0)
	if sh.Mark != 0 {
		from = sh.timelineOf(sh.Lineage)
	}
	if sh.Lineage == sh.Chosen.Lineage {
		mark = sh.Chosen.Mark
	}
	sh.Timeline = from.Branch(b.lineage(), mark, sh.NextOffset, append(slices.Clip(sh.timelines), sh.current)...)
}

// recordable returns a timeline without the inferred ancestor of a lineage that began empty.
func recordable(t meta.Timeline) meta.Timeline {
	t.Forks = slices.DeleteFunc(slices.Clone(t.Forks), func(f meta.Fork) bool { return f.Lineage == 0 })
	return t
}

// marks yields a shard's manifests, slices and cuts, except those of an interrupted attempt. A cut has the mark 0.
func (b *basis) marks(sh *Shard) iter.Seq[tiering.ManifestID] {
	marks := slices.Clone(sh.manifests)
	for i := range sh.Entries {
		if e := &sh.Entries[i]; !b.own(e.Lineage) {
			marks = append(marks, tiering.ManifestID(e.ID()))
		}
	}
	return slices.Values(marks)
}

// own reports whether an interrupted attempt has written the objects of a lineage.
func (b *basis) own(l meta.Lineage) bool {
	return b.opts.Resumed && l.Generation() == b.opts.Lineage.Generation()
}

func (b *basis) lineage() meta.Lineage { return cmp.Or(b.opts.Lineage, math.MaxUint64) }

// resumesLogs reports whether the plan passes over the restores since the cluster of the surviving logs, which have
// forgotten them. None may have uploaded records, returned to a snapshot, or passed over another.
func (b *basis) resumesLogs() bool {
	j := b.Journal
	return b.opts.Goal != ToExport && !b.Exact && b.logs < b.served && j.Generation == b.served && j.RewoundBy != 0 &&
		max(j.RewoundBy, b.uploaded) <= b.logs
}

// SupersedesLogs reports whether a later cluster has written to the bucket, and may have other records in the
// place of those in the surviving logs.
func (b *basis) SupersedesLogs() bool { return b.logs != 0 && b.logs < b.served && !b.resumesLogs() }

// snapshotIsNewer reports whether the plan's snapshot has later settings than the journal.
func (b *basis) snapshotIsNewer() bool {
	s, j := b.Snapshot, b.Journal
	return s != nil && cmp.Or(cmp.Compare(s.ID.Generation, j.Generation), cmp.Compare(meta.Revision(s.Revision), j.Revision)) > 0
}

// IsCopy reports whether a backup copy has written the plan's snapshot, and no cluster has continued from it.
func (b *basis) IsCopy() bool {
	return b.Snapshot != nil && b.served == b.Snapshot.ID.Generation &&
		slices.ContainsFunc(b.Claims, func(c tiering.Claim) bool { return c.Cluster == CopyID(b.Snapshot.Cluster) })
}
