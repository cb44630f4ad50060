package main

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// A benchmark is a function that was found in the source.
type benchmark struct {
	name     string // It lacks the prefix "Benchmark", as in a row.
	dir      string
	hasPairs bool // The tests of its package have the flag -pairs.
}

var benchmarkDeclaration = regexp.MustCompile(`(?m)^func Benchmark(\w*)\(\w+ \*testing\.B\)`)

// findBenchmarks reads all test files of a tree, whatever their module and their build tags are.
func findBenchmarks(tree fs.FS) ([]benchmark, error) {
	var found []benchmark
	importsPairs := map[string]bool{}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && hasNoPackages(entry.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		text, dir := string(source), path.Dir(name)
		if strings.Contains(text, `/infra/bench/pairs"`) {
			importsPairs[dir] = true
		}
		for _, match := range benchmarkDeclaration.FindAllStringSubmatch(text, -1) {
			found = append(found, benchmark{name: match[1], dir: dir})
		}
		return nil
	})
	for i := range found {
		found[i].hasPairs = importsPairs[found[i].dir]
	}
	return found, err
}

// hasNoPackages reports whether the go command ignores a directory with this name.
func hasNoPackages(name string) bool {
	return name == "testdata" || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_")
}
