package storage_test

import (
	"cmp"
	"slices"
	"testing"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// bucketOperation is an operation whose work on the bucket grows with a number of blocks, segments, shards or streams.
type bucketOperation struct {
	name    string
	size    int // The smaller number; the default is 10.
	options nodetest.Options
	// prepare stores that many, and returns the operation, which also checks its result.
	prepare func(t *testing.T, c *nodetest.Cluster, size int) (run func())
}

// No operation waits for the bucket once for each block, shard or stream. At ten times the size, it may
// add one round trip for every four that were added, which allows for a window that grows and is bounded.
func TestRoundTripsToTheBucket(t *testing.T) {
	for _, op := range slices.Concat(replayOperations(), lookupOperations(), jobOperations(), recoveryOperations()) {
		t.Run(op.name, func(t *testing.T) {
			measure := func(size int) (traffic nodetest.Traffic) {
				nodetest.Run(t, op.options, func(t *testing.T, c *nodetest.Cluster) { traffic = c.Measure(op.prepare(t, c, size)) })
				return traffic
			}
			size := cmp.Or(op.size, 10)
			small, large := measure(size), measure(10*size)
			t.Logf("size %d: %+v; size %d: %+v", size, small, 10*size, large)
			if large.Requests == 0 {
				t.Error("the operation made no request, want it to use the bucket")
			}
			if most := small.RoundTrips + 9*size/4; large.RoundTrips > most {
				t.Errorf("round trips at size %d = %d, want at most %d", 10*size, large.RoundTrips, most)
			}
		})
	}
}
