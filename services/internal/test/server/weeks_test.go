//go:build !race

package server_test

import (
	"flag"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

var (
	loadBrokers = flag.Int("brokers", 2, "brokers of TestWeeksOfSteadyLoad, at least 2")
	loadDays    = flag.Int("days", 24, "days that it simulates")
	loadDaytime = flag.Duration("daytime", 12*time.Minute, "the part of each of those days that is not skipped")
)

const (
	oneDay = 24 * time.Hour
	// warmUpDays covers the longest default retention, a week, and the three snapshots that are kept.
	warmUpDays = 12
)

// boundedElements has the fields that make room by themselves, at a size that this load does not reach.
var boundedElements = map[string]bool{
	"access.jwtCache.verified":   true, // maxCachedJWTs
	"access.identity.scopes":     true, // Those of the cached JWTs.
	"diskcache.history.young":    true, // --cache-disk
	"replica.State.vector":       true, // pruneAt
	"replica.overlay.queue":      true, // Limits.Pending
	"queue.Service.reasons":      true, // keptReasons
	"table.cache.young":          true, // half of its account
	"tiering.Tombstones.proofs":  true, // maxProofs
	"tiering.cache.items":        true, // --cache-memory
	"tiering.passedBlocks.order": true, // passedBytes
	"tiering.smallSegments.byID": true, // smallShare
	"tiering.summaries.young":    true, // summaryGeneration
}

// TestWeeksOfSteadyLoad gives a cluster the same load every day, under new names. Once the
// retentions have passed, nothing that the cluster keeps may grow.
//
// An idle simulated day costs three brokers more than a minute of processor time, so their timers run only
// during -daytime, and the wall clock skips the rest. The first broker runs throughout, because a
// restart would hide a leak of memory. The others take turns to restart.
//
// The test measures the heap of the process, so it must not be parallel.
func TestWeeksOfSteadyLoad(t *testing.T) {
	if *loadBrokers < 2 || *loadDays < 2*warmUpDays {
		t.Fatalf("-brokers is %d and -days is %d, want at least 2 and %d", *loadBrokers, *loadDays, 2*warmUpDays)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // More processors would mostly wake each other.
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = heapSampleBytes
	var skipped atomic.Int64
	// This load would take a year to fill the default cache.
	options := nodetest.Options{Brokers: *loadBrokers, Tokens: true, Flags: []string{"--cache-memory=1MiB"}, Tune: nodetest.SkippedTime(&skipped)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		history := map[string][]int{}
		createLongLivedStreams(c)
		for day := range *loadDays {
			evening := time.Now().Add(*loadDaytime)
			c.Advance(2 * time.Minute) // The brokers verify the clock, and take the scheduled snapshot.
			n := c.Nodes[1+day%(*loadBrokers-1)]
			if day%3 == 0 {
				n.Kill()
			} else {
				c.Must(n.Stop())
			}
			c.Start()
			runDailyLoad(c, day)
			c.Advance(time.Until(evening))
			c.AwaitHealthy()
			for name, value := range measureCluster(c) {
				if history[name] == nil {
					history[name] = make([]int, *loadDays)
				}
				history[name][day] = value
			}
			// The extra minute makes sure that the next snapshot is due in the morning.
			skipped.Add(int64(oneDay - *loadDaytime + time.Minute))
		}
		for _, name := range slices.Sorted(maps.Keys(history)) {
			values, bounded := history[name], boundedElements[strings.TrimPrefix(name, "elements of ")]
			if !bounded && keepsGrowing(values[*loadDays/2:], noiseOf(name)) {
				t.Errorf("%s keeps growing; by day: %v", name, values)
			} else if testing.Verbose() && slices.Max(values) > slices.Min(values) {
				t.Logf("%s by day: %v", name, values)
			}
		}
	})
}

// noiseOf returns the growth of a figure that is too small to count.
func noiseOf(name string) int {
	switch {
	case strings.HasPrefix(name, "heap"):
		return 8 * heapSampleBytes
	case strings.HasPrefix(name, "object bytes in manifests"):
		// Two manifests more or less are noise, and each has a vector of epochs that grows until it is pruned.
		return 4 << 10
	case strings.Contains(name, "bytes"):
		return 256
	}
	return 2
}

// keepsGrowing reports whether both the least and the greatest value rise from each third of a series to
// the next, by more than the noise, a twelfth, and half the distance between them.
// A log that fills and is then rewritten passes.
func keepsGrowing(values []int, noise int) bool {
	grows := func(from, to []int) bool {
		low, high := slices.Min(from), slices.Max(from)
		return min(slices.Min(to)-low, slices.Max(to)-high) > max(noise, low/12, (high-low)/2)
	}
	n := len(values) / 3
	return grows(values[:n], values[n:2*n]) && grows(values[n:2*n], values[2*n:])
}
