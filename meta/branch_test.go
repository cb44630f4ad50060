package meta

import "testing"

func TestBranchLineages(t *testing.T) {
	// Clients and buckets keep these numbers.
	for id, want := range map[ClusterID]Lineage{
		{}:                       0x2_8000_0000,
		{0x12, 0x34, 0x56, 0x78}: 0x2_9234_0278,
		{0xff, 0xff, 0xff, 0xff}: 0x2_ffff_03ff,
	} {
		first := BranchLineage(2, id)
		if first != want {
			t.Errorf("lineage of cluster %s = %x, want %x", id, first, want)
		}
		before, after := LeaderEpochOf(NewLineage(1, lastCounter), lastEpoch), LeaderEpochOf(BranchLineage(3, ClusterID{}), 0)
		for abandons := range Lineage(1025) {
			got := LeaderEpochOf(first+abandons, 0)
			if got <= before || got >= after {
				t.Fatalf("leader epoch of %x after %d abandons = %d, want it between %d and %d", first, abandons, got, before, after)
			}
			before = LeaderEpochOf(first+abandons, lastEpoch)
		}
	}
}
