package run

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

const minMemoryLimit Bytes = memory.MinLimit

// ApplyLimits fits the server into the memory limit of its container or systemd unit, or into --memory-limit
// if that is lower. Without either, it uses the memory of the machine. It lowers the default size of the cache,
// and sets the Go runtime's soft limit unless GOMEMLIMIT is set. The runtime follows a CPU limit by itself.
func (c *Config) ApplyLimits(flags *pflag.FlagSet, logger *slog.Logger) {
	if os.Getenv("GOMEMLIMIT") != "" {
		c.givenHeap = debug.SetMemoryLimit(-1)
	}
	c.fit(cgroupMemory(memlimit.FromCgroup, logger), machineMemory(), flags.Changed("cache-memory"))
	if c.MemoryLimit == 0 {
		return
	}
	table := c.MemoryTable()
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(table.Heap)
	}
	c.heap.limit = table.Heap
	logger.Info("resource limits", "memory", c.MemoryLimit.String(), "heap", Bytes(debug.SetMemoryLimit(-1)).String(),
		"cache", c.CacheMemory.String(), "cpus", runtime.GOMAXPROCS(0))
	if c.MemoryLimit < minMemoryLimit {
		logger.Warn("the memory limit is too low for a server under load: raise it", "memory", c.MemoryLimit.String(), "minimum", minMemoryLimit.String())
	}
	if table.CacheTooLarge() {
		logger.Warn("--cache-memory is more than half of the memory limit, and the server may run out of memory: lower it, or raise the limit",
			"cache", c.CacheMemory.String(), "memory", c.MemoryLimit.String())
	}
}

// cgroupMemory returns the memory limit of this process's control group, or zero if it has none. A limit that
// cannot be read is logged, because the server may then use more memory than it is allowed.
func cgroupMemory(read memlimit.Provider, logger *slog.Logger) Bytes {
	limit, err := read()
	switch {
	case err == nil:
		return Bytes(limit)
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported):
		return 0
	default:
		logger.Warn("cannot read the memory limit of the container or systemd unit: if it has one, set --memory-limit", "error", err)
		return 0
	}
}

// lowerLimit returns the lower of two limits, where zero means no limit.
func lowerLimit(a, b Bytes) Bytes {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// Heap returns the heap of this process. It has no limit before [Config.ApplyLimits].
func (c *Config) Heap() Heap { return c.heap }

// fit combines the detected limits with the configured one, and sizes the cache unless it was set. Zero stands
// for a limit that is not known.
func (c *Config) fit(cgroup, machine Bytes, cacheSet bool) {
	given, brokers := c.MemoryLimit, Bytes(max(c.SharedBy, 1))
	detected := cgroup
	if cgroup == 0 && given == 0 {
		detected = machine
	}
	c.MemoryLimit = lowerLimit(given, detected/brokers)
	c.ofMachine = given == 0 && (cgroup == 0 || brokers > 1)
	c.cacheSet = cacheSet
	c.CacheMemory = Bytes(c.MemoryTable().Rows[memory.ArchiveCache].Max)
}

// MemoryTable returns the division of the memory limit.
func (c *Config) MemoryTable() memory.Table {
	o := memory.Options{
		Limit: int64(c.MemoryLimit), OfMachine: c.ofMachine,
		Heap: c.givenHeap, OpenShards: int(min(c.OpenShards, math.MaxInt32)),
	}
	if c.cacheSet {
		o.ArchiveCache = new(int64(c.CacheMemory))
	}
	return memory.NewTable(o)
}

// ShardLimit returns the number of shards above which the least recently used ones hibernate early.
func (c *Config) ShardLimit() int {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	table := c.MemoryTable()
	return table.OpenShards(int64(live[0].Value.Uint64()))
}
