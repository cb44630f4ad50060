package broker_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/wal"
)

// firstSharedWalk is the first seed of the random walks that mix slices and segments.
const firstSharedWalk = 1_000_000

// walkFlags returns the flags that every kind of walk has. By default, all records of a walk fit into
// packs. A low --shared-below makes segments of some.
func walkFlags(seed uint64, mode wal.Mode) []string {
	flags := []string{fsync(mode)}
	if seed >= firstSharedWalk {
		flags = append(flags, "--shared-below="+[]string{"1KiB", "16KiB"}[seed/2%2])
	}
	return flags
}

// Rows: C1, C2, C3, S1, S2, S3
func TestC1_NodeWalkWithPacks(t *testing.T) {
	for i := range (*nodeWalks + 1) / 2 {
		seed := firstSharedWalk + *firstNodeWalk + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { walkNode(t, seed, *nodeSteps) })
	}
}

// Rows: C1, C2, C3, S1, S2, S3
func TestC1_ClusterWalkWithPacks(t *testing.T) {
	for i := range (*clusterWalks + 1) / 2 {
		seed := firstSharedWalk + *firstClusterWalk + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { walkCluster(t, seed, *clusterSteps) })
		})
	}
}
