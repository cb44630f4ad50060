package lint

import (
	"go/build/constraint"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root(t), name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// runCI runs .ci/run with a shell script in place of make.
func runCI(t *testing.T, script string, args ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "make"), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	command := exec.Command(filepath.Join(root(t), ".ci/run"), args...)
	command.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	out, err := command.CombinedOutput()
	return string(out), err
}

func TestCIReportsEveryFailedStage(t *testing.T) {
	out, err := runCI(t, `[ "$1" != check ] && [ "$1" != test-model ]`)
	want := regexp.MustCompile(`\n\nok .* deps .*\nFAIL .* check\nok .* test\nok .* test-race .*\nFAIL .* test-model .*\n` +
		`ok .* test-cost\nok .* test-minio\nok .* test-upgrade .*\nok .* test-clients\n.* 2 failed\n$`)
	if err == nil || !want.MatchString(out) {
		t.Errorf(".ci/run ended with the error %v, want a failure and a summary that matches %s:\n%s", err, want, out)
	}
}

func TestTestAllRunsEveryTestTarget(t *testing.T) {
	out, err := runCI(t, "true", "all")
	if err != nil {
		t.Fatalf(".ci/run all: %v\n%s", err, out)
	}
	want := []string{"deps", "check ARGS=-all", "test", "sim"}
	for _, m := range regexp.MustCompile(`(?m)^(test-[\w-]+):`).FindAllStringSubmatch(readFile(t, "Makefile"), -1) {
		if !slices.Contains([]string{"test-all", "test-short", "test-clients"}, m[1]) { // These repeat other targets.
			want = append(want, m[1])
		}
	}
	for _, target := range want {
		if !strings.Contains(out, " make "+target+"\n") {
			t.Errorf("make test-all does not run make %s: add it to .ci/run", target)
		}
	}
}

func TestSomeTargetSelectsEveryTestFile(t *testing.T) {
	sets := []string{"", "race", gotest.SystemTag}
	for _, m := range regexp.MustCompile(`-tags=([\w,]+)`).FindAllStringSubmatch(readFile(t, "Makefile"), -1) {
		sets = append(sets, m[1])
	}
	for _, name := range files(t) {
		if !strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, more := readFile(t, name), ""
		if strings.HasPrefix(name, "loadtest/peers/") || strings.HasPrefix(name, "infra/deploy/kubelet_") {
			more = ",soak" // `make soak` sets its tag only there.
		}
		if !slices.ContainsFunc(sets, func(tags string) bool { return selects(t, tags+more, text) }) {
			t.Errorf("no make target sets the build tags of %s", name)
		}
	}
}

// selects reports whether a build for Linux with the comma-separated tags includes a Go file.
func selects(t *testing.T, tags, text string) bool {
	t.Helper()
	line, _, _ := strings.Cut(text, "\n")
	if !constraint.IsGoBuild(line) {
		return true
	}
	condition, err := constraint.Parse(line)
	if err != nil {
		t.Fatal(err)
	}
	return condition.Eval(func(tag string) bool { return slices.Contains(strings.Split(tags+",linux,unix", ","), tag) })
}

func TestOnlyMakeDepsInstallsPackages(t *testing.T) {
	installs := regexp.MustCompile(`\bapt\.Ensure\(|\bseaweedfs\.Install\b|"(apt-get|sudo)"`)
	for _, p := range packages(t) {
		if slices.Contains([]string{"infra/testkit/apt", "infra/ci/deps"}, p.relative()) {
			continue
		}
		for _, s := range written(t, p.Dir, slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles)) {
			if installs.MatchString(s.text) {
				t.Errorf("%s/%s installs a package: use apt.Find, and add the package to infra/ci/deps", p.relative(), s.name)
			}
		}
	}
}

func TestTestsThatNeedTheSystemHaveItsTag(t *testing.T) {
	needsSystem := regexp.MustCompile(`\b(disk\.Mount|apt\.Find|fsynctrace\.Run|(apache|nats)\.Start)\(`)
	tagged := regexp.MustCompile(`(?m)^//go:build (.* && )?system\b`)
	for _, name := range files(t) {
		if strings.HasSuffix(name, "_test.go") {
			if text := readFile(t, name); needsSystem.MatchString(text) && !tagged.MatchString(text) && !onlyBenchmarks(text) {
				t.Errorf("%s needs FUSE, strace or another server: give it the build tag system", name)
			}
		}
	}
}

// infra/ci/testrun also fails an untagged test that reaches MinIO through another package.
func TestMakeTestBuildsNoOtherVendorsProgram(t *testing.T) {
	builds := regexp.MustCompile(`\b(minio|versity)\.(Start|Install|Program)\(|\bstore\.Install\(|"go",\s"install"|-modfile[=]`)
	// These start MinIO only in benchmarks, or when a flag asks for it.
	onRequest := []string{"services/bench", "services/internal/test/model"}
	for _, name := range files(t) {
		if !strings.HasSuffix(name, "_test.go") || slices.Contains(onRequest, filepath.Dir(name)) {
			continue
		}
		text := readFile(t, name)
		if builds.MatchString(text) && selects(t, "", text) {
			t.Errorf("%s needs another vendor's program: give it a build tag, such as minio", name)
		}
		if strings.Contains(text, module+"/infra/store/versity") && selects(t, "minio", text) {
			t.Errorf("%s needs Versity: give it the build tags minio and versity", name)
		}
	}
}

// onlyBenchmarks reports whether a test file has benchmarks and no tests. `make test` runs none of it.
func onlyBenchmarks(text string) bool {
	return strings.Contains(text, "\nfunc Benchmark") && !strings.Contains(text, "\nfunc Test") && !strings.Contains(text, "\nfunc Fuzz")
}
