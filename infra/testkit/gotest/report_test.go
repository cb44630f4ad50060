package gotest

import (
	"strings"
	"testing"
)

const events = `{"Action":"start","Package":"m/a"}
{"Action":"run","Package":"m/a","Test":"TestOne"}
{"Action":"output","Package":"m/a","Test":"TestOne","Output":"fine\n"}
{"Action":"run","Package":"m/a","Test":"TestTwo"}
{"Action":"run","Package":"m/a","Test":"TestTwo/sub"}
{"Action":"output","Package":"m/a","Test":"TestTwo/sub","Output":"wrong\n"}
{"Action":"pass","Package":"m/a","Test":"TestOne","Elapsed":0.1}
{"Action":"fail","Package":"m/a","Test":"TestTwo/sub","Elapsed":0}
{"Action":"fail","Package":"m/a","Test":"TestTwo","Elapsed":0}
{"Action":"skip","Package":"m/a","Test":"TestThree","Elapsed":0}
{"Action":"fail","Package":"m/a","Elapsed":0.5}
{"ImportPath":"m/b [m/b.test]","Action":"build-output","Output":"b.go:3: undefined: x\n"}
{"ImportPath":"m/b [m/b.test]","Action":"build-fail"}
{"Action":"fail","Package":"m/b","Elapsed":0,"FailedBuild":"m/b [m/b.test]"}
{"Action":"output","Package":"m/c","Output":"?   \tm/c\t[no test files]\n"}
{"Action":"skip","Package":"m/c","Elapsed":0}
`

func TestReport(t *testing.T) {
	var r Report
	var ended []string
	if err := r.read(strings.NewReader("go: downloading x\n"+events), func(p Package) { ended = append(ended, p.Path) }); err != nil {
		t.Fatal(err)
	}
	if got := []int{r.Count(Passed), r.Count(Failed), r.Count(Skipped)}; got[0] != 1 || got[1] != 3 || got[2] != 1 {
		t.Errorf("passed, failed (two tests and a package that did not build), skipped: %v, want [1 3 1]", got)
	}
	if strings.Join(ended, " ") != "m/a m/b m/c" {
		t.Errorf("packages ended: %v", ended)
	}
	if got := r.Output[Name{"m/a", "TestTwo/sub"}]; got != "wrong\n" {
		t.Errorf("output of the failing test: %q", got)
	}
	if _, kept := r.Output[Name{"m/a", "TestOne"}]; kept {
		t.Error("the output of a passing test is kept")
	}
	if got := r.Packages[1].Output; !strings.Contains(got, "undefined: x") {
		t.Errorf("the build error is lost: %q", got)
	}
	if len(r.Stray) != 1 {
		t.Errorf("stray lines: %q", r.Stray)
	}
}

// A test that takes the process with it has no end of its own, but it has the reason.
func TestReportOfACrash(t *testing.T) {
	const events = `{"Action":"run","Package":"m/a","Test":"TestOne"}
{"Action":"output","Package":"m/a","Test":"TestOne","Output":"panic: no reason\n"}
{"Action":"output","Package":"m/a","Output":"FAIL\tm/a\t0.1s\n"}
{"Action":"fail","Package":"m/a","Elapsed":0.1}
`
	var r Report
	if err := r.read(strings.NewReader(events), func(Package) {}); err != nil {
		t.Fatal(err)
	}
	one := Name{"m/a", "TestOne"}
	if r.Tests[one] != Failed || r.Failed() != 1 || len(r.Packages[0].Failed) != 1 || !strings.Contains(r.Output[one], "no reason") {
		t.Errorf("%v, failed in its package: %v, output %q", r.Tests, r.Packages[0].Failed, r.Output[one])
	}
}

func TestALaterPassDoesNotHideAFailure(t *testing.T) {
	var r Report
	for _, action := range []string{"output", "fail", "pass"} {
		r.add(event{Action: action, Package: "p", Test: "TestA", Output: "the cause"})
	}
	r.add(event{Action: "fail", Package: "p"})
	if output := r.Output[Name{"p", "TestA"}]; r.Failed() != 1 || output != "the cause" {
		t.Errorf("%d tests failed with the output %q, want one with its cause", r.Failed(), output)
	}
}

func TestTheStacksOfATimeoutAreKept(t *testing.T) {
	const timedOut = `{"Action":"output","Package":"m/a","Test":"TestStuck","Output":"=== RUN   TestStuck\n"}
{"Action":"pass","Package":"m/a","Test":"TestQuick"}
{"Action":"output","Package":"m/a","Test":"TestQuick","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"m/a"}
`
	var r Report
	if err := r.Parse(strings.NewReader(timedOut)); err != nil {
		t.Fatal(err)
	}
	if got := r.Packages[0].Output; !strings.Contains(got, "panic: test timed out") {
		t.Errorf("the package's output = %q, want the panic", got)
	}
}
