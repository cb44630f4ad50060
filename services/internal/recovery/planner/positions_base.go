package planner

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// The positions with which a cluster has received a shard are safe whatever their times, because a restore, an
// adoption, an undelete or a migration has chosen them. The journal has that mark as the shard's base. Hibernation
// replaces the base, however, and the positions that a leader has archived can be ahead of their output.

// initialMark returns the mark with which the last cluster that had a shard has received it, or zero if that is not known.
func (b *basis) initialMark(sh *Shard) tiering.ManifestID {
	bases := sh.stream.bases
	base := bases.ByShard[sh.Of.Shard]
	if base.Lineage.Generation() < bases.Generation || !b.leaderMayHaveWritten(sh, base) {
		return markOf(base)
	}
	return tiering.ManifestID{}
}

// leaderMayHaveWritten reports whether a base may have replaced the first one of its generation.
func (b *basis) leaderMayHaveWritten(sh *Shard, base catalog.Base) bool {
	if base.Through != base.Mark { // A first base ends with its mark.
		return true
	}
	mark, generation := markOf(base), base.Lineage.Generation()
	isEarlier := func(id tiering.ManifestID) bool {
		return !id.IsZero() && id.Lineage.Generation() == generation && later(id, mark) != id
	}
	if isEarlier(sh.firstUpload) || sh.firstUpload == mark {
		return true
	}
	migrated := sh.stream.recorded != nil && !sh.stream.recorded.Config.Migration.IsZero()
	if !migrated && slices.ContainsFunc(sh.manifests, isEarlier) { // A copy from Kafka has a manifest for each segment.
		return true
	}
	// A leader's first manifest can look like that of a restore. The positions of a restore
	// precede any horizon of the new cluster, so they need the base only while there is none.
	return !sh.continuedMark(base.Lineage).IsZero() && b.horizon(generation) > earliestHorizon
}

// continuedMark returns the mark of an earlier generation from which that of a lineage has continued, or zero.
func (sh *Shard) continuedMark(lineage meta.Lineage) tiering.ManifestID {
	fork := sh.timelineOf(lineage).Continued(meta.NewLineage(lineage.Generation(), 0))
	return tiering.ManifestID{Lineage: fork.Lineage, Mark: fork.Mark}
}

// noteUpload records a segment or a slice that a leader has written.
func (sh *Shard) noteUpload(id tiering.ManifestID) {
	generation, known := id.Lineage.Generation(), sh.firstUpload.Lineage.Generation()
	precedes := generation == known && later(id, sh.firstUpload) == sh.firstUpload
	if !sh.uploaded || generation > known || precedes {
		sh.firstUpload = id
	}
	sh.uploaded = true
}
