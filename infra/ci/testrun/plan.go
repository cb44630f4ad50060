package main

import (
	"cmp"
	"slices"
	"strings"
)

// sequential lists the only packages that `make test-race` leaves out. A test proves that
// they start no goroutines. The detector would slow the simulations tenfold, and it changes
// the allocation counts that the other packages assert.
var sequential = []string{
	"infra/ci/lint", "meta", "meta/entry", "tiering/segment", "tiering/pack/plan",
	"services/internal/replica", "services/internal/replica/explore", "services/internal/replica/sim",
}

// core lists the directories whose goroutines share the state of appends and reads, with their
// subdirectories. CI runs only these under the race detector.
var core = []string{
	"wal", "tiering", "sdk", "services/internal/broker", "services/internal/cluster/peer", "services/internal/base",
	"services/internal/base/limit", "services/internal/cluster", "services/internal/storage",
}

// commandLine is the package whose external tests drive the binary. That runs without the race
// detector, so `make test-race` runs only the tests inside the package.
const commandLine = "services/internal/cli"

// goClient is the package in which only the examples need a server. `make test-short` runs its other tests.
const goClient = "sdk"

// longest lists the packages that start first, longest first, so that no processor is idle at
// the end of a run. All other packages follow in alphabetical order.
var longest = []string{
	"services/internal/broker", "services/internal/cli", "tiering/bucket/s3", "wal", "tiering", "meta/etcdkv",
	"services/internal/test/feature", "services/internal/test/storage", "services/internal/test/recovery",
	"services/internal/test/server", "infra/ci/manual", "services/internal/node/restore", "services/internal/protocol/connect",
	"services/internal/protocol/kafka", "services/internal/node", "services/internal/cluster/control",
	"loadtest/tour", "loadtest/runner/local", "loadtest/chaos", "loadtest/runner", "sdk",
}

// realTime lists the packages whose tests wait for real timers, sockets or child processes. They run
// after all others have ended, because busy processors would make them miss their deadlines.
var realTime = []string{
	"infra/testkit/front", "infra/ci/manual", "infra/testkit/server", "infra/stack", "loadtest/cluster", "loadtest/tour", "loadtest/runner/usage",
	"meta/etcdkv", "sdk", "sdk/example", "sdk/link", "services/internal/node/backend", "services/internal/cli",
	"services/internal/cli/doctor", "services/internal/cli/shell", "services/internal/node", "services/internal/security/certs",
}

// inProcess lists the directories whose tests spend much of their time in Go's garbage collector, and start no
// program that would inherit its setting.
var inProcess = []string{"services/internal/broker", "services/internal/test", "services/internal/replica", "wal"}

// slow lists the directories that `make test-short` leaves out, with their subdirectories.
var slow = []string{
	"infra", "loadtest", "meta/etcdkv", "services/bench", "services/internal/broker", "services/internal/cli",
	"services/internal/protocol/connect", "services/internal/node", "services/internal/replica/explore",
	"services/internal/test",
}

// oneProcessor reports whether p must run with GOMAXPROCS=1 under the race detector. All timers of
// a synctest bubble share one race context, so the runtime can crash when two threads fire timers
// at once (https://go.dev/issue/78156). The detector finds races on one processor too.
func oneProcessor(p pkg) bool {
	// The only bubble of cli never has two timers that are due.
	return slices.Contains(p.testDeps, "testing/synctest") && p.name() != commandLine
}

// halved is the package that runs as two processes under the race detector. On its one processor, it would
// take longer than all other packages of the core together.
const halved = "services/internal/broker"

// halve replaces that package with two copies, each of which runs every second test.
func halve(packages []pkg, o options) ([]pkg, error) {
	at := slices.IndexFunc(packages, func(p pkg) bool { return p.name() == halved })
	if at < 0 || !o.race || o.run != "" || o.tags != "" {
		return packages, nil
	}
	p := packages[at]
	names, err := testsIn(p.Dir, slices.Concat(p.TestGoFiles, p.XTestGoFiles))
	if err != nil {
		return nil, err
	}
	halves := []pkg{p, p}
	for i, name := range names {
		halves[i%2].only = append(halves[i%2].only, name)
	}
	return slices.Concat(packages[:at], halves, packages[at+1:]), nil
}

// plan selects the packages of a run and puts them in order.
func plan(packages []pkg, o options) []pkg {
	selected := slices.DeleteFunc(slices.Clone(packages), func(p pkg) bool {
		return len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 ||
			o.race && slices.Contains(sequential, p.name()) ||
			o.short && !quick(p) ||
			o.core && !p.within(core) ||
			o.tags != "" && len(p.only) == 0
	})
	rank := func(p pkg) int {
		if i := slices.Index(longest, p.name()); i >= 0 {
			return i
		}
		return len(longest)
	}
	slices.SortStableFunc(selected, func(a, b pkg) int { return cmp.Compare(rank(a), rank(b)) })
	return selected
}

// quick reports whether p belongs to `make test-short`. A package whose tests import a helper
// that starts a server does not.
func quick(p pkg) bool {
	if p.name() == goClient {
		return true
	}
	imports := slices.Concat(p.TestImports, p.XTestImports)
	for _, server := range []string{"infra/store/minio", "infra/store/versity", "infra/testkit/server", "loadtest/cluster"} {
		if slices.Contains(imports, module+"/"+server) {
			return false
		}
	}
	return !p.within(slow)
}

// within reports whether p is in one of the directories, or below one.
func (p pkg) within(dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(p.name()+"/", dir+"/") })
}

// phases splits the packages into the busy ones and those that depend on real time, as all tests
// with a build tag do.
func phases(packages []pkg, o options) [][]pkg {
	var busy, timed []pkg
	for _, p := range packages {
		if o.tags != "" || slices.Contains(realTime, p.name()) {
			timed = append(timed, p)
		} else {
			busy = append(busy, p)
		}
	}
	return [][]pkg{busy, timed}
}
