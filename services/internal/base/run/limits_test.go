package run

import (
	"runtime"
	"testing"
	"testing/fstest"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

func TestCgroupMemory(t *testing.T) {
	const (
		groups, mounts = "proc/self/cgroup", "proc/self/mountinfo"
		v2             = "30 24 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n"
		v1             = "40 36 0:36 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n"
		v1Container    = "40 36 0:36 /pods/a /sys/fs/cgroup/memory ro - cgroup cgroup rw,cpu,memory\n"
		none           = "9223372036854771712\n"
	)
	for _, c := range []struct {
		name  string
		files map[string]string
		want  Bytes
	}{
		{"no cgroups", nil, 0},
		{"v2 container", map[string]string{groups: "0::/\n", mounts: v2, "sys/fs/cgroup/memory.max": "4096\n"}, 4096},
		{"v2 without a limit", map[string]string{groups: "0::/\n", mounts: v2, "sys/fs/cgroup/memory.max": "max\n"}, 0},
		{"v2 limit on the slice", map[string]string{groups: "0::/a.slice/b:c.service\n", mounts: v2,
			"sys/fs/cgroup/a.slice/memory.max": "2048\n", "sys/fs/cgroup/a.slice/b:c.service/memory.max": "4096\n"}, 2048},
		{"v2 memory.high", map[string]string{groups: "0::/a\n", mounts: v2, "sys/fs/cgroup/a/memory.max": "max\n", "sys/fs/cgroup/a/memory.high": "1024\n"}, 1024},
		{"v2 group outside the namespace", map[string]string{groups: "0::/../b\n", mounts: v2, "sys/fs/cgroup/memory.max": "4096\n"}, 0},
		{"v1 without a limit", map[string]string{groups: "4:memory:/a\n", mounts: v1, "sys/fs/cgroup/memory/a/memory.limit_in_bytes": none}, 0},
		{"v1 beside v2", map[string]string{groups: "4:memory:/a\n1:cpu:/b\n0::/\n", mounts: v1 + v2,
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": "4096\n", "sys/fs/cgroup/memory/b/memory.limit_in_bytes": "1\n"}, 4096},
		{"v1 container", map[string]string{groups: "4:cpu,memory:/pods/a\n", mounts: v1Container, "sys/fs/cgroup/memory/memory.limit_in_bytes": "4096\n"}, 4096},
		{"v1 limit on the pod", map[string]string{groups: "4:cpu,memory:/pods/a\n", mounts: v1Container,
			"sys/fs/cgroup/memory/memory.limit_in_bytes": none, "sys/fs/cgroup/memory/memory.stat": "rss 1\nhierarchical_memory_limit 8192\n"}, 8192},
		{"v1 mount of another group", map[string]string{groups: "4:memory:/pods/ab\n", mounts: v1Container, "sys/fs/cgroup/memory/memory.limit_in_bytes": "4096\n"}, 0},
		{"escaped mount point", map[string]string{groups: "0::/\n", mounts: `30 24 0:26 / /my\040groups rw - cgroup2 none rw`, "my groups/memory.max": "4096"}, 4096},
		{"malformed files", map[string]string{groups: "x\n0::/\n", mounts: "y - z\n" + v2, "sys/fs/cgroup/memory.max": "-1\n"}, 0},
	} {
		root := fstest.MapFS{}
		for name, text := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupMemory(root); got != c.want {
			t.Errorf("%s: limit = %d, want %d", c.name, got, c.want)
		}
	}
}

// parsed returns the configuration of a server with the given arguments.
func parsed(t *testing.T, args ...string) (*Config, *pflag.FlagSet) {
	t.Helper()
	c, flags := new(Config), pflag.NewFlagSet("", pflag.ContinueOnError)
	c.Bind(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return c, flags
}

func TestBuffersFitTheMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		args                             []string
		detected, limit, cache, requests Bytes // MiB
	}{
		{nil, 0, 0, 128, 256},
		{nil, 256, 256, 32, 32},
		{nil, 64, 64, 8, 16},
		{nil, 8192, 8192, 128, 256},
		{[]string{"--cache-memory=100MiB"}, 256, 256, 100, 32},
		{[]string{"--memory-limit=512MiB"}, 0, 512, 64, 64},
		{[]string{"--memory-limit=512MiB"}, 256, 256, 32, 32},
	} {
		cfg, flags := parsed(t, c.args...)
		cfg.fit(c.detected<<20, 0, flags.Changed("cache-memory"))
		got := [3]Bytes{cfg.MemoryLimit >> 20, cfg.CacheMemory >> 20, Bytes(cfg.MemoryTable().Rows[memory.Requests].Max >> 20)}
		if want := [3]Bytes{c.limit, c.cache, c.requests}; got != want {
			t.Errorf("%v in %d MiB: limit, cache and requests = %d MiB, want %d", c.args, c.detected, got, want)
		}
	}
	if cfg, _ := parsed(t, "--memory-limit=512"); cfg.Validate() == nil {
		t.Error("a memory limit of 512 bytes was accepted")
	}
}

func TestTheMachineIsTheLimitIfNoOtherIsKnown(t *testing.T) {
	for _, c := range []struct {
		args                  []string
		cgroup, machine, want Bytes // MiB
		ofMachine             bool
	}{
		{nil, 0, 6144, 6144, true},
		{nil, 512, 6144, 512, false},
		{[]string{"--memory-limit=1GiB"}, 0, 6144, 1024, false},
		{[]string{"--memory-shared-by=3"}, 0, 6144, 2048, true},
		{[]string{"--memory-shared-by=3"}, 1536, 6144, 512, true},
		{[]string{"--memory-shared-by=3", "--memory-limit=1GiB"}, 0, 6144, 1024, false},
		{[]string{"--memory-shared-by=3", "--memory-limit=1GiB"}, 1536, 6144, 512, false},
	} {
		cfg, _ := parsed(t, c.args...)
		cfg.fit(c.cgroup<<20, c.machine<<20, false)
		if got := cfg.MemoryLimit >> 20; got != c.want || cfg.ofMachine != c.ofMachine {
			t.Errorf("%v with a cgroup of %d MiB: limit = %d MiB, of the machine = %v, want %d and %v", c.args, c.cgroup, got, cfg.ofMachine, c.want, c.ofMachine)
		}
	}
}

func TestTheMemoryOfTheMachineIsKnown(t *testing.T) {
	if got := machineMemory(); got < minMemoryLimit {
		t.Errorf("the machine has %v, want at least %v", got, minMemoryLimit)
	}
}

func TestRemeasureFindsFreedMemory(t *testing.T) {
	var h Heap
	buffer := make([]byte, 64<<20)
	h.Remeasure(0)
	before, _ := h.Usage()
	runtime.KeepAlive(buffer)
	h.Remeasure(0)
	if after, _ := h.Usage(); before-after < 32<<20 {
		t.Errorf("the usage went from %d to %d bytes, want about 64 MiB less", before, after)
	}
}
