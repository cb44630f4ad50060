package main

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestBenchmarksAreFoundInEveryModuleAndWithEveryTag(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	tree := fstest.MapFS{
		"a/one_test.go":            file("func BenchmarkOne(b *testing.B) {}\n// func BenchmarkComment(b *testing.B)\n"),
		"a/pair_test.go":           file("import \"example.com/infra/bench/pairs\"\n"),
		"a/testdata/other_test.go": file("func BenchmarkSample(b *testing.B) {}\n"),
		".stack/copy_test.go":      file("func BenchmarkCopy(b *testing.B) {}\n"),
		"b/go.mod":                 file("module b\n"),
		"b/two_test.go":            file("//go:build system\n\nfunc BenchmarkTwo(_ *testing.B) {}\n"),
	}
	got, err := findBenchmarks(tree)
	if err != nil {
		t.Fatal(err)
	}
	if want := []benchmark{{name: "One", dir: "a", hasPairs: true}, {name: "Two", dir: "b"}}; !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
	if _, err := selectBenchmarks(got, []string{"One", "Three"}); err == nil {
		t.Error("an unknown name was accepted")
	}
}

func TestATinyRunMustReportItsRows(t *testing.T) {
	feed := benchmark{name: "Feed", dir: serverPackage.dir}
	for output, passes := range map[string]bool{
		"BenchmarkFeed\n    feed_test.go:1: ratios of figure: 2\nPASS\n": true,
		"BenchmarkFeed\n    feed_test.go:1: ratios of other: 2\nPASS\n":  false,
	} {
		if err := feed.checkOutput(output); (err == nil) != passes {
			t.Errorf("output %q: error = %v, want it to pass: %t", output, err, passes)
		}
	}
	if err := (benchmark{name: "WithoutRow"}).checkOutput("PASS\n"); err == nil {
		t.Error("a benchmark that did not run has passed")
	}
}
