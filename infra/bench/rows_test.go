package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestFigure(t *testing.T) {
	const output = "goos: linux\nBenchmarkX\n    x_test.go:1: pair 1: 3 figure\nBenchmarkX-2   \t       1\t         0.8517 figure\t 12 B/op\nPASS\n"
	if got, err := figure(output, ""); got != 0.8517 || err != nil {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := figure("BenchmarkX-2 1 0.85 figure 2.5 idle\n", "idle"); got != 2.5 || err != nil {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := figure("BenchmarkX-2 1 12 ns/op\nPASS\n", ""); err == nil {
		t.Error("a benchmark without a figure was taken")
	}
}

func TestLine(t *testing.T) {
	least, most := row{name: "speed", reach: 0.5}, row{name: "size", reach: 2048, most: true}
	for _, c := range []struct{ got, want string }{
		{least.line(0.5), "speed 0.5 0.5 ok"},
		{least.line(0.499), "speed 0.499 0.5 short"},
		{row{name: "pause"}.line(16), "pause 16 - ok"},
		{most.line(2048), "size 2048 <2048 short"},
		{most.line(1600.4), "size 1600 <2048 ok"},
	} {
		if got := strings.Join(strings.Fields(c.got), " "); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

// Every row's benchmark is there: otherwise only `make bench` would notice.
func TestBenchmarksExist(t *testing.T) {
	for _, r := range rows {
		dir := os.DirFS("../../" + r.pkg)
		files, err := dir.(interface {
			ReadDir(string) ([]os.DirEntry, error)
		}).ReadDir(".")
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, f := range files {
			if strings.HasSuffix(f.Name(), "_test.go") {
				text, err := os.ReadFile("../../" + r.pkg + "/" + f.Name())
				if err != nil {
					t.Fatal(err)
				}
				found = found || regexp.MustCompile(`func Benchmark`+strings.Split(r.benchmark, "/")[0]+`\(`).Match(text)
			}
		}
		if !found {
			t.Errorf("row %s: %s has no Benchmark%s", r.name, r.pkg, r.benchmark)
		}
	}
}
