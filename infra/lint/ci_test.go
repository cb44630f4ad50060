package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root(t), name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestCIRunsEveryTestTarget(t *testing.T) {
	want := []string{"deps", "check", "test", "sim"}
	for _, m := range regexp.MustCompile(`(?m)^(test-[\w-]+):`).FindAllStringSubmatch(readFile(t, "Makefile"), -1) {
		if m[1] != "test-short" && !slices.Contains(want, m[1]) {
			want = append(want, m[1])
		}
	}
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^make (\S+)$`).FindAllStringSubmatch(readFile(t, ".ci/run"), -1) {
		got = append(got, m[1])
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) || got[0] != "deps" {
		t.Errorf(".ci/run calls the targets %v, want %v with deps first", got, want)
	}
}

func TestOnlyMakeDepsInstallsPackages(t *testing.T) {
	installs := regexp.MustCompile(`\bapt\.Ensure\(|\bseaweedfs\.Install\b|"(apt-get|sudo)"`)
	for _, p := range packages(t) {
		if slices.Contains([]string{"infra/apt", "infra/deps"}, p.relative()) {
			continue
		}
		for _, s := range written(t, p.Dir, slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles)) {
			if installs.MatchString(s.text) {
				t.Errorf("%s/%s installs a package: use apt.Find, and add the package to infra/deps", p.relative(), s.name)
			}
		}
	}
}

func TestTestsThatNeedTheSystemHaveItsTag(t *testing.T) {
	needsSystem := regexp.MustCompile(`\b(disk\.Mount|apt\.Find|fsynctrace\.Run|(apache|nats|redis|rabbitmq)\.Start)\(`)
	tagged := regexp.MustCompile(`(?m)^//go:build (.* && )?system\b`)
	for _, name := range files(t) {
		if strings.HasSuffix(name, "_test.go") {
			if text := readFile(t, name); needsSystem.MatchString(text) && !tagged.MatchString(text) && !onlyBenchmarks(text) {
				t.Errorf("%s needs FUSE, strace or another server: give it the build tag system", name)
			}
		}
	}
}

// onlyBenchmarks reports whether a test file has benchmarks and no tests. `make test` runs none of it.
func onlyBenchmarks(text string) bool {
	return strings.Contains(text, "\nfunc Benchmark") && !strings.Contains(text, "\nfunc Test") && !strings.Contains(text, "\nfunc Fuzz")
}
