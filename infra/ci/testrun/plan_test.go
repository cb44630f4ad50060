package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

func TestTheHalvesOfAPackageRunEachTestOnce(t *testing.T) {
	p := pkg{ImportPath: module + "/" + halved, Dir: t.TempDir(), TestGoFiles: []string{"a_test.go"}}
	source := "package a\nfunc TestA() {}\nfunc TestB() {}\nfunc FuzzC() {}\n"
	if err := os.WriteFile(filepath.Join(p.Dir, "a_test.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, o := range map[string]options{"TestA FuzzC;TestB;": {race: true}, ";": {race: true, run: "TestA"}} {
		jobs, err := halve([]pkg{p}, o)
		got := ""
		for _, job := range jobs {
			got += strings.Join(job.only, " ") + ";"
		}
		if got != want || err != nil {
			t.Errorf("with -run=%s the jobs select %q with the error %v, want %q", o.run, got, err, want)
		}
	}
}

func TestPlan(t *testing.T) {
	tested := func(name string, imports ...string) pkg {
		return pkg{ImportPath: module + "/" + name, TestGoFiles: []string{"a_test.go"}, TestImports: imports}
	}
	etcd := tested("meta/etcdkv")
	etcd.only = []string{"TestFUSE"}
	packages := []pkg{
		tested("meta"), etcd, tested("meta/new"), {ImportPath: module + "/untested"},
		tested("tiering", module+"/infra/store/minio"), tested("services/internal/broker"), tested("infrared"),
	}
	for name, c := range map[string]struct {
		options options
		want    string
	}{
		"default": {options{}, "services/internal/broker tiering meta/etcdkv meta meta/new infrared"},
		"race":    {options{race: true}, "services/internal/broker tiering meta/etcdkv meta/new infrared"},
		"core":    {options{race: true, core: true}, "services/internal/broker tiering"},
		"short":   {options{short: true}, "meta meta/new infrared"},
		"system":  {options{tags: "system"}, "meta/etcdkv"},
	} {
		var names []string
		for _, p := range plan(packages, c.options) {
			names = append(names, p.name())
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s: jobs = %s, want %s", name, got, c.want)
		}
	}
}

func TestRealTimePackagesRunAfterBusyOnes(t *testing.T) {
	got := phases([]pkg{{ImportPath: "loadtest/tour"}, {ImportPath: "wal"}, {ImportPath: "meta"}}, options{})
	if len(got[0]) != 2 || len(got[1]) != 1 || got[1][0].name() != "loadtest/tour" {
		t.Errorf("phases = %+v, want wal and meta, and then loadtest/tour", got)
	}
}

func TestListedDirectoriesExist(t *testing.T) {
	for _, dir := range slices.Concat(core, longest, realTime, slow, inMemory, inProcess) {
		if _, err := os.Stat(filepath.Join("../../..", dir)); err != nil {
			t.Errorf("a list of packages is out of date: %v", err)
		}
	}
}

func TestFlagsOfATestBinary(t *testing.T) {
	bubbles := pkg{testDeps: []string{"testing/synctest"}}
	for _, c := range []struct {
		options options
		pkg     pkg
		flag    string
		want    bool
	}{
		{options{race: true}, bubbles, "-test.cpu=1", true},
		{options{}, bubbles, "-test.cpu=1", false},
		{options{race: true}, pkg{}, "-test.cpu=1", false},
		{options{race: true}, pkg{}, "-test.short", true},
		{options{race: true, full: true}, pkg{}, "-test.short", false},
		{options{}, pkg{}, "-test.short", false},
		{options{short: true}, pkg{ImportPath: "sdk"}, "-test.skip=^Example", true},
		{options{race: true}, pkg{ImportPath: "sdk"}, "-test.skip=^Example", false},
		{options{seed: 7}, pkg{}, "-test.shuffle=7", true},
	} {
		if flags := c.options.testFlags(c.pkg); slices.Contains(flags, c.flag) != c.want {
			t.Errorf("flags for %+v = %q, want %s among them: %t", c.options, flags, c.flag, c.want)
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
	if err := checkRaceDetector(t.Context()); err == nil || !strings.Contains(err.Error(), "make deps") {
		t.Errorf("checkRaceDetector = %v, want an error that names make deps", err)
	}
}

func TestSystemRunSelectsOnlyTaggedTests(t *testing.T) {
	t.Chdir("../../..")
	o := options{tags: "system", patterns: []string{"./loadtest/system/fsynctrace", "./meta"}}
	packages, err := list(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	const want = "-test.run=^(TestAcknowledgementsNeverOutrunFsyncs)$"
	if got := plan(packages, o); len(got) != 1 || !slices.Contains(o.testFlags(got[0]), want) {
		t.Errorf("packages = %+v, want one with %s", got, want)
	}
}

// The check covers each exception and all of this repository's packages that it imports.
func TestPackagesWithoutRaceDetectorStartNoGoroutines(t *testing.T) {
	t.Chdir("../../..")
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
	if !oneProcessor(byPath[module+"/services/internal/broker"]) {
		t.Error("found no synctest in the tests of the broker, which use it")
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
