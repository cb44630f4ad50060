package meta

import "encoding/binary"

// Two clusters that are restored into different buckets can have the same generation. The counters of their
// lineages therefore begin at a number that comes from the cluster's random id:
//
//	1 bit set | 15 random bits | 16 bits that count abandons, from a random number below 1,024
const (
	branchFlag   = 1 << 31
	branchRandom = 0x7fff_03ff
	branchCount  = 0xffff
)

// BranchLineage returns the first lineage of a restored cluster, from format level 4 on.
func BranchLineage(generation uint32, cluster ClusterID) Lineage {
	return NewLineage(generation, branchFlag|binary.BigEndian.Uint32(cluster[:])&branchRandom)
}

// rank returns the part of the counter that goes into a [LeaderEpoch].
func (l Lineage) rank() uint32 {
	if l.Counter()&branchFlag != 0 {
		return l.Counter() & branchCount
	}
	return l.Counter()
}
