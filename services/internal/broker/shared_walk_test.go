package broker_test

import (
	"fmt"
	"testing"
	"testing/synctest"
)

// firstSharedWalk is the first seed of the random walks in which small tails go into packs.
const firstSharedWalk = 1_000_000

// walkSharedBelow returns a walk's --shared-below. A low limit mixes slices and segments.
func walkSharedBelow(seed uint64) int64 {
	if seed < firstSharedWalk {
		return 0
	}
	return []int64{8 << 20, 16 << 10, 1 << 10}[seed/2%3]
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
