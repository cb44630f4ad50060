package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Without this test, only a run of a row would notice that its benchmark is gone.
func TestEveryRowHasABenchmarkAndADescription(t *testing.T) {
	sources, seen := map[string]string{}, map[string]bool{}
	for _, r := range slices.Concat(targetRows, streamRows, migrationRows) {
		if seen[r.name] {
			t.Errorf("two rows are named %s", r.name)
		}
		seen[r.name] = true
		if r.about == "" {
			t.Errorf("row %s has no description", r.name)
		}
		if sources[r.pkg.dir] == "" {
			files, err := filepath.Glob(filepath.Join("../..", r.pkg.dir, "*_test.go"))
			if err != nil {
				t.Fatal(err)
			}
			for _, file := range files {
				sources[r.pkg.dir] += readFile(t, file)
			}
		}
		if !strings.Contains(sources[r.pkg.dir], "func Benchmark"+r.benchmark+"(") {
			t.Errorf("row %s: %s has no Benchmark%s", r.name, r.pkg.dir, r.benchmark)
		}
	}
}

func TestThePageHasEveryTarget(t *testing.T) {
	page := readFile(t, "../../services/docs/benchmarks.md")
	for _, r := range slices.Concat(targetRows, streamRows, migrationRows) {
		_, rest, _ := strings.Cut(page, "\n| `"+r.name+"` | "+r.about+" |")
		line, _, _ := strings.Cut(rest, "\n")
		if !strings.Contains(line, " "+r.target.String()+" |") {
			t.Errorf("benchmarks.md lacks the row %s with its description and the target %s", r.name, r.target)
		}
	}
}

func TestAnUnknownRowIsRefused(t *testing.T) {
	if _, err := selectRows([]string{"absent"}); err == nil {
		t.Error("an unknown name was accepted")
	}
}
