package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/gotest"
)

func TestPlan(t *testing.T) {
	tested := func(name string, imports ...string) pkg {
		return pkg{ImportPath: module + "/" + name, TestGoFiles: []string{"a_test.go"}, TestImports: imports}
	}
	etcd := tested("meta/etcdkv")
	etcd.systemTests = []string{"TestFUSE"}
	packages := []pkg{
		tested("meta"), etcd, tested("meta/new"), {ImportPath: module + "/untested"},
		tested("tiering", module+"/infra/minio"), tested("services/internal/broker"), tested("infrared"),
	}
	for name, c := range map[string]struct {
		options options
		race    bool
		want    string
	}{
		"default":     {options{}, true, "services/internal/broker+race tiering+race meta/etcdkv+race meta meta/new+race infrared+race"},
		"no compiler": {options{}, false, "services/internal/broker tiering meta/etcdkv meta meta/new infrared"},
		"short":       {options{short: true}, false, "meta meta/new infrared"},
		"system":      {options{system: true}, true, "meta/etcdkv+race"},
	} {
		var names []string
		for _, j := range plan(packages, c.options, c.race) {
			if slices.Contains(j.args(c.options), "-race") {
				names = append(names, j.name()+"+race")
			} else {
				names = append(names, j.name())
			}
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s: jobs = %s, want %s", name, got, c.want)
		}
	}
}

func TestSynctestRunsOnOneProcessorUnderTheRaceDetector(t *testing.T) {
	plain, bubbles := pkg{ImportPath: module + "/a"}, pkg{ImportPath: module + "/b", XTestImports: []string{"testing/synctest"}}
	for _, c := range []struct {
		job  job
		want bool
	}{{job{bubbles, true}, true}, {job{bubbles, false}, false}, {job{plain, true}, false}} {
		if args := c.job.args(options{}); slices.Contains(args, "-cpu=1") != c.want {
			t.Errorf("arguments = %q, want -cpu=1 among them: %t", args, c.want)
		}
	}
}

func TestSummaryKeepsTheCauseOfACrash(t *testing.T) {
	name, crash := gotest.Name{Package: "a", Test: "TestOne"}, "SIGSEGV\n"+strings.Repeat("stack\n", 1000)
	report := &gotest.Report{Output: map[gotest.Name]string{name: crash}}
	for want, p := range map[string]gotest.Package{
		"\nfailed: a TestOne\nSIGSEGV\n": {Path: "a", Outcome: gotest.Failed, Failed: []gotest.Name{name}},
		"\nfailed: a\nSIGSEGV\n":         {Path: "a", Outcome: gotest.Failed, Output: crash},
	} {
		if got := summarizeFailures(report, p); got != want+strings.Repeat("stack\n", 19) {
			t.Errorf("summary = %q, want %q and 19 more lines", got, want)
		}
	}
}

func TestMissingCompilerIsReported(t *testing.T) {
	t.Setenv("CC", filepath.Join(t.TempDir(), "missing-cc"))
	var out strings.Builder
	if works := raceDetectorWorks(t.Context(), &out); works || !strings.Contains(out.String(), "without the race detector") {
		t.Errorf("raceDetectorWorks = %t and printed %q, want false and a notice", works, &out)
	}
}

func TestSystemRunSelectsOnlyTaggedTests(t *testing.T) {
	t.Chdir("../..")
	o := options{system: true, patterns: []string{"./loadtest/fsynctrace", "./meta"}}
	packages, err := list(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	const want = "-run=^(TestAcknowledgementsNeverOutrunFsyncs)$"
	if jobs := plan(packages, o, false); len(jobs) != 1 || !slices.Contains(jobs[0].args(o), want) || !slices.Contains(jobs[0].args(o), "-tags=system") {
		t.Errorf("jobs = %+v, want one with the system tag and %s", jobs, want)
	}
}

// The check covers each exception and all of this repository's packages that it imports.
func TestPackagesWithoutRaceDetectorStartNoGoroutines(t *testing.T) {
	t.Chdir("../..")
	packages, err := list(t.Context(), options{patterns: []string{"./..."}})
	if err != nil {
		t.Fatal(err)
	}
	byPath := map[string]pkg{}
	for _, p := range packages {
		byPath[p.ImportPath] = p
	}
	if len(goroutineStarts(t, byPath[module+"/wal"])) == 0 {
		t.Error("found no goroutine in wal, which starts several")
	}
	for _, name := range sequential {
		p, ok := byPath[module+"/"+name]
		if !ok {
			t.Errorf("package %s does not exist: remove it from the list named sequential", name)
		}
		for _, path := range append(p.Deps, p.ImportPath) {
			for _, at := range goroutineStarts(t, byPath[path]) {
				t.Errorf("%s starts a goroutine: remove %s from the list named sequential", at, name)
			}
		}
	}
}

// goroutineStarts returns the positions of p's go statements and of the library calls that act like one.
func goroutineStarts(t *testing.T, p pkg) []string {
	t.Helper()
	var found []string
	positions := token.NewFileSet()
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			_, starts := n.(*ast.GoStmt)
			if s, ok := n.(*ast.SelectorExpr); ok {
				starts = slices.Contains([]string{"Go", "TryGo", "AfterFunc", "AddCleanup", "SetFinalizer"}, s.Sel.Name)
			}
			if starts {
				found = append(found, positions.Position(n.Pos()).String())
			}
		}
	}
	return found
}
