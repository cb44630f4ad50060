package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

const sampleTests = `package sample

import (
	"os"
	"testing"
)

var failAtExit bool

func TestMain(m *testing.M) {
	m.Run()
	if failAtExit {
		println("a leak was found")
		os.Exit(1)
	}
}

func TestPass(t *testing.T)   {}
func TestFail(t *testing.T)   { t.Error("wrong value") }
func TestCrash(t *testing.T)  { os.Exit(3) }
func TestAtExit(t *testing.T) { failAtExit = true }
`

func TestEveryKindOfFailureFailsTheRun(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(path, text string) {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module example\n")
	write("a/sample/a_test.go", sampleTests)
	write("b/sample/b_test.go", "package sample\nimport \"testing\"\nfunc TestOther(*testing.T) {}\n")
	o := options{patterns: []string{"./..."}, count: 1, jobs: 2, parallel: 1, seed: 7, timeout: time.Minute}
	packages, err := list(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := link(t.Context(), packages, o); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		run, want string
		ok        bool
	}{
		{"Pass|Other", "2 passed, 0 failed", true},
		{"Pass|Fail", "wrong value", false},
		{"Fail", "-seed=7", false},
		{"Crash|Other", "failed: example/a/sample TestCrash", false},
		{"AtExit", "a leak was found", false},
		{"Nothing", "0 passed", false},
	} {
		o.run = c.run
		results, err := runAll(t.Context(), packages, o)
		if err != nil {
			t.Fatal(err)
		}
		if text, ok := summarize(results, o.seed, 0); ok != c.ok || !strings.Contains(text, c.want) {
			t.Errorf("-run %s: success = %t, want %t and %q in:\n%s", c.run, ok, c.ok, c.want, text)
		}
	}

	write("a/sample/a_test.go", sampleTests+"var _ = missing\n")
	if err := link(t.Context(), packages, o); err == nil || !strings.Contains(err.Error(), "undefined: missing") {
		t.Errorf("linking a broken package that has an older binary = %v, want the compiler's error", err)
	}
}

func TestSlowestLeavesOutSubtests(t *testing.T) {
	report := gotest.Report{Seconds: map[gotest.Name]float64{
		{Package: "a", Test: "TestQuick"}:      1,
		{Package: "a", Test: "TestSlow"}:       5,
		{Package: "a", Test: "TestSlow/part"}:  4,
		{Package: "a", Test: "TestParallel"}:   0,
		{Package: "a", Test: "TestParallel/x"}: 3,
	}}
	const want = "    5.0s  a TestSlow\n    3.0s  a TestParallel\n"
	if got := slowest([]result{{report: report}}, 2); got != want {
		t.Errorf("slowest tests = %q, want %q", got, want)
	}
}
