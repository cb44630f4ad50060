package replica

import (
	"runtime/debug"
	"testing"
)

// The tests clone replicas at every step and keep little alive, so by default the garbage collector
// would run all the time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	m.Run()
}

// seedsFor returns the seeds 1 to n for the search for a mutation. If that search is long, a seed that
// is known to detect the mutation comes first. A change of the protocol may only make the search long again.
func seedsFor(mutation string, n uint64) (seeds []uint64) {
	known := map[string]uint64{
		"OldMajority": 91, "NewMajority": 121, "AbortUnknown": 417, "NoCatchUp": 131, "LevelAtMark": 168,
		"StateOfNow": 275, "TruncateAdopted": 86, "ResumeEpoch": 29,
	}
	if seed, ok := known[mutation]; ok {
		seeds = append(seeds, seed)
	}
	for seed := range n {
		seeds = append(seeds, seed+1)
	}
	return seeds
}
