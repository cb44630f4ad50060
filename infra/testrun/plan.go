package main

import (
	"cmp"
	"slices"
	"strings"
	"sync"
)

// sequential lists the only packages that `make test-race` leaves out. A test proves that
// they start no goroutines. The detector would slow the simulations tenfold, and it changes
// the allocation counts that the other packages assert.
var sequential = []string{
	"infra/lint", "meta", "meta/entry", "tiering/segment", "tiering/pack/plan",
	"services/internal/replica", "services/internal/replica/explore", "services/internal/replica/sim",
}

// commandLine is the package whose external tests drive the binary. That runs without the race
// detector, so `make test-race` runs only the tests inside the package.
const commandLine = "services/internal/cli"

// longest lists the packages that start first, longest first, so that no processor is idle at
// the end of a run. All other packages follow in alphabetical order.
var longest = []string{
	"services/internal/broker", "services/internal/cli", "tiering/bucket/s3", "wal", "tiering", "meta/etcdkv",
	"services/internal/transaction", "infra/manual", "services/internal/storage/archive", "services/internal/recovery/restore", "services/internal/edge",
	"services/internal/kafka", "services/internal/queue", "services/internal/node", "services/internal/control",
	"loadtest/tour", "loadtest/local", "loadtest/disaster", "loadtest/runner", "sdk/example",
}

// waiting lists the directories whose tests mostly wait for timers and child processes, with their subdirectories.
var waiting = []string{"infra", "loadtest", "meta/etcdkv", "services/internal/cli", "tiering/bucket/s3"}

// slow lists the directories that `make test-short` leaves out, with their subdirectories.
var slow = []string{
	"infra", "loadtest", "meta/etcdkv", "services/bench", "services/internal/broker", "services/internal/cli",
	"services/internal/edge", "services/internal/node", "services/internal/replica/explore", "services/internal/recovery/restore",
}

// oneProcessor reports whether p must run with GOMAXPROCS=1 under the race detector. All timers of
// a synctest bubble share one race context, so the runtime can crash when two threads fire timers
// at once (https://go.dev/issue/78156). The detector finds races on one processor too.
func oneProcessor(p pkg) bool {
	// The only bubble of cli never has two timers that are due.
	return slices.Contains(p.testDeps, "testing/synctest") && p.name() != commandLine
}

// plan selects the packages of a run and puts them in order.
func plan(packages []pkg, o options) []pkg {
	selected := slices.DeleteFunc(slices.Clone(packages), func(p pkg) bool {
		return len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 ||
			o.race && slices.Contains(sequential, p.name()) ||
			o.short && !quick(p) ||
			o.system && len(p.only) == 0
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
	imports := slices.Concat(p.TestImports, p.XTestImports)
	for _, server := range []string{"infra/minio", "infra/versity", "infra/server", "loadtest/cluster"} {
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

// A queue holds the packages that have not started. Half of the workers prefer waiting packages and
// the others busy ones, so that the two kinds overlap.
type queue struct {
	mu       sync.Mutex
	packages []pkg
}

// take removes the first package of the preferred kind, or else the first of any kind.
func (q *queue) take(preferWaiting bool) (pkg, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.packages) == 0 {
		return pkg{}, false
	}
	i := max(0, slices.IndexFunc(q.packages, func(p pkg) bool { return p.within(waiting) == preferWaiting }))
	p := q.packages[i]
	q.packages = slices.Concat(q.packages[:i], q.packages[i+1:])
	return p, true
}
