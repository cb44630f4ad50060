package run

import (
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/spf13/pflag"
)

const (
	// minMemoryLimit is the lowest value of --memory-limit. It catches a missing unit.
	minMemoryLimit Bytes = 128 << 20
	// The bounds of [Config.RequestMemory]. The lower one holds a few of the largest requests.
	minRequestMemory Bytes = 16 << 20
	maxRequestMemory Bytes = 256 << 20
)

// ApplyLimits fits the server into the memory limit of its container or systemd unit, or into
// --memory-limit if that is lower. It lowers the default size of the cache, and sets the Go
// runtime's soft limit unless GOMEMLIMIT is set. The runtime follows a CPU limit by itself.
func (c *Config) ApplyLimits(flags *pflag.FlagSet, logger *slog.Logger) {
	c.fit(cgroupMemory(os.DirFS("/")), flags.Changed("cache-memory"))
	if c.MemoryLimit == 0 {
		return
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(heapLimit(c.MemoryLimit)))
	}
	c.heap.limit = min(debug.SetMemoryLimit(-1), int64(c.MemoryLimit))
	logger.Info("resource limits", "memory", c.MemoryLimit.String(), "heap", Bytes(debug.SetMemoryLimit(-1)).String(),
		"cache", c.CacheMemory.String(), "cpus", runtime.GOMAXPROCS(0))
	if c.MemoryLimit < minMemoryLimit {
		logger.Warn("the memory limit is too low for a server under load: raise it", "memory", c.MemoryLimit.String(), "minimum", minMemoryLimit.String())
	}
	if c.CacheMemory > c.MemoryLimit/2 {
		logger.Warn("--cache-memory is more than half of the memory limit, and the server may run out of memory: lower it, or raise the limit",
			"cache", c.CacheMemory.String(), "memory", c.MemoryLimit.String())
	}
}

// heapLimit is the Go runtime's part of a memory limit. The rest is for the program's code, the catalog's
// mapped file, socket buffers and dirty pages.
func heapLimit(memory Bytes) Bytes { return memory - max(min(memory/4, 256<<20), memory/8) }

// Heap returns the heap of this process. It has no limit before [Config.ApplyLimits].
func (c *Config) Heap() Heap { return c.heap }

// fit combines a detected limit with the configured one, and sizes the cache unless it was set.
func (c *Config) fit(detected Bytes, cacheSet bool) {
	if c.MemoryLimit = lowerLimit(c.MemoryLimit, detected); c.MemoryLimit != 0 && !cacheSet {
		c.CacheMemory = min(c.CacheMemory, c.MemoryLimit/8)
	}
}

// RequestMemory returns the number of bytes that requests may hold while they arrive.
func (c *Config) RequestMemory() int64 {
	return int64(max(minRequestMemory, lowerLimit(maxRequestMemory, c.MemoryLimit/8)))
}

// ShardLimit returns the number of shards above which the least recently used ones hibernate early.
// By default they take about a quarter of the memory, and less when the heap is large.
func (c *Config) ShardLimit() int {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return c.shardLimitAt(Bytes(live[0].Value.Uint64()))
}

// shardLimitAt lowers the default in proportion while the live heap grows from 3/8 to 5/8 of the memory limit.
// The catalog's index grows with every stream, and near the runtime's soft limit the garbage collector runs all the time.
func (c *Config) shardLimitAt(heap Bytes) int {
	switch {
	case c.OpenShards > 0:
		return int(min(c.OpenShards, math.MaxInt32))
	case c.MemoryLimit == 0:
		return 128 << 10
	}
	const shardBytes, fewest = 16 << 10, 8 << 10
	full := c.MemoryLimit / 8 * 5
	free := min(full-min(heap, full), c.MemoryLimit/4)
	return int(max(free/shardBytes, fewest))
}
