package meta

import "math"

// LeaderEpoch orders all leaderships of one incarnation of a shard, also across restores, in the 31
// bits that a record batch has for it. An [Epoch] cannot do that, because a restore continues from
// the epoch of an older manifest. A leader epoch is derived and needs no stored state:
//
//	8 bits generation - 1 | 11 bits counter of the lineage | 12 bits epoch
//
// A field that does not fit stays at its largest value, so the number never decreases. Only the
// lineage decides which records a shard has, so nothing is lost when the epoch stops counting.
type LeaderEpoch int32

// NoLeaderEpoch stands for an unknown leader epoch.
const NoLeaderEpoch LeaderEpoch = -1

const (
	epochBits, counterBits = 12, 11

	lastEpoch      = 1<<epochBits - 1
	lastCounter    = 1<<counterBits - 1
	lastGeneration = math.MaxInt32>>(epochBits+counterBits) + 1
)

// LeaderEpochOf returns the leader epoch of an epoch in a lineage.
func LeaderEpochOf(l Lineage, e Epoch) LeaderEpoch {
	generation := max(l.Generation(), 1)
	if generation > lastGeneration {
		return math.MaxInt32
	}
	return LeaderEpoch((generation-1)<<(epochBits+counterBits) | min(l.rank(), lastCounter)<<epochBits | uint32(min(e, lastEpoch)))
}

// Lineage returns the first lineage that has this leader epoch, which must not be negative. That is not
// the real lineage after a [BranchLineage], so compare it only with the result for another leader epoch.
func (e LeaderEpoch) Lineage() Lineage {
	return NewLineage(uint32(e)>>(epochBits+counterBits)+1, uint32(e)>>epochBits&lastCounter)
}
