package run

import (
	"io/fs"
	"log/slog"
	"runtime"
	"strings"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

func TestOnlyAnUnreadableCgroupLimitIsLogged(t *testing.T) {
	for _, c := range []struct {
		limit  Bytes
		err    error
		logged bool
	}{
		{limit: 4096},
		{err: memlimit.ErrNoLimit},
		{err: memlimit.ErrNoCgroup},
		{err: memlimit.ErrCgroupsNotSupported},
		{err: fs.ErrPermission, logged: true},
	} {
		var log strings.Builder
		read := func() (uint64, error) { return uint64(c.limit), c.err }
		if got := cgroupMemory(read, slog.New(slog.NewTextHandler(&log, nil))); got != c.limit {
			t.Errorf("limit after the error %v = %d, want %d", c.err, got, c.limit)
		}
		if logged := log.Len() > 0; logged != c.logged {
			t.Errorf("the error %v is logged = %v, want %v", c.err, logged, c.logged)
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
