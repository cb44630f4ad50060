package planner

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// The positions with which a cluster has received a shard are safe whatever their times, because a restore, an
// adoption, an undelete or a migration has chosen them. The journal has that mark as the shard's base. Hibernation
// replaces the base, however, and the positions that a leader has archived can be ahead of their output.

// initialMark returns the mark with which the last cluster that had a shard has received it, or zero if that is not known.
func (sh *Shard) initialMark() tiering.ManifestID {
	bases := sh.stream.bases
	base := bases.ByShard[sh.Of.Shard]
	// A first base ends with its mark. That of a hibernation also covers the entry that confirms the mark.
	if base.Through == base.Mark || base.Lineage.Generation() < bases.Generation {
		return markOf(base)
	}
	return tiering.ManifestID{}
}

// mayHaveRewound reports whether a restore between two generations may have returned to a snapshot. That discards
// output, so the horizon of the earlier generation no longer vouches for its positions.
func (b *basis) mayHaveRewound(from, to uint32) bool {
	return from < to && (b.Journal.Generation < to || b.Journal.RewoundBy > from)
}

// continuedMark returns the mark of an earlier generation from which that of a lineage has continued, or zero.
func (sh *Shard) continuedMark(lineage meta.Lineage) tiering.ManifestID {
	fork := sh.timelineOf(lineage).Continued(meta.NewLineage(lineage.Generation(), 0))
	return tiering.ManifestID{Lineage: fork.Lineage, Mark: fork.Mark}
}
