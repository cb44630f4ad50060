package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/infra/gotest"
)

// sequential lists the only packages that run without the race detector. A test proves that
// they start no goroutines. The detector would slow the simulations tenfold, and it changes
// the allocation counts that the other packages assert.
var sequential = []string{
	"meta", "meta/entry", "tiering/segment", "tiering/pack/plan",
	"services/internal/replica", "services/internal/replica/explore", "services/internal/replica/sim",
}

// longest lists the packages that start first, longest first, so that no processor is idle at
// the end of a run. All other packages follow in alphabetical order.
var longest = []string{
	"services/internal/broker", "services/internal/cli", "services/internal/edge", "wal", "tiering",
	"services/internal/node", "tiering/bucket/s3", "meta/etcdkv", "sdk", "services/internal/control",
	"loadtest/local", "loadtest/disaster", "loadtest/runner", "sdk/batch", "services/internal/replica",
}

// slow lists the directories that `make test-short` leaves out, with their subdirectories.
var slow = []string{
	"infra", "loadtest", "meta/etcdkv", "services/bench", "services/internal/broker", "services/internal/cli",
	"services/internal/edge", "services/internal/node", "services/internal/replica/explore", "services/internal/restore",
}

// oneProcessor reports whether p must run with GOMAXPROCS=1 under the race detector. All timers of
// a synctest bubble share one race context, so the runtime can crash when two threads fire timers
// at once (https://go.dev/issue/78156). The detector finds races on one processor too.
func oneProcessor(p pkg) bool {
	// The only bubble of cli never has two timers that are due.
	return slices.Contains(slices.Concat(p.TestImports, p.XTestImports), "testing/synctest") && p.name() != "services/internal/cli"
}

// A job is one run of go test on one package.
type job struct {
	pkg
	race bool
}

// plan selects the packages of a run and puts them in order. If race is false, no job uses the
// race detector.
func plan(packages []pkg, o options, race bool) []job {
	var jobs []job
	for _, p := range packages {
		if len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 || o.short && !quick(p) || o.system && len(p.systemTests) == 0 {
			continue
		}
		jobs = append(jobs, job{p, race && !slices.Contains(sequential, p.name())})
	}
	rank := func(j job) int {
		if i := slices.Index(longest, j.name()); i >= 0 {
			return i
		}
		return len(longest)
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(rank(a), rank(b)) })
	return jobs
}

// quick reports whether p belongs to `make test-short`. A package whose tests import a helper
// from infra that starts a server does not.
func quick(p pkg) bool {
	imports := slices.Concat(p.TestImports, p.XTestImports)
	for _, server := range []string{"minio", "versity", "server"} {
		if slices.Contains(imports, module+"/infra/"+server) {
			return false
		}
	}
	return !slices.ContainsFunc(slow, func(dir string) bool { return strings.HasPrefix(p.name()+"/", dir+"/") })
}

// buildFlags returns the flags with which the job's package is compiled.
func (j job) buildFlags() []string {
	var flags []string
	if j.race {
		flags = append(flags, "-race")
	}
	if len(j.systemTests) > 0 {
		flags = append(flags, "-tags="+gotest.SystemTag)
	}
	return flags
}

// args returns the arguments of go test. It turns vet off because `make check` runs it.
func (j job) args(o options) []string {
	args := append(j.buildFlags(), "-vet=off", fmt.Sprintf("-count=%d", o.count), fmt.Sprintf("-timeout=%v", o.timeout))
	if j.race {
		// The race detector needs cgo, but programs that the tests build do not. Without cgo
		// they are static, like the released binary, and share the build cache with it.
		args = append(args, "-exec=env CGO_ENABLED=0")
		if oneProcessor(j.pkg) {
			args = append(args, "-cpu=1")
		}
	}
	if o.shuffle {
		args = append(args, "-shuffle=on")
	}
	if o.run != "" {
		args = append(args, "-run="+o.run)
	} else if len(j.systemTests) > 0 {
		args = append(args, "-run=^("+strings.Join(j.systemTests, "|")+")$")
	}
	return append(args, j.ImportPath)
}
