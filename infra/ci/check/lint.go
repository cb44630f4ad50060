package main

import (
	"fmt"
	"go/build"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/varve-io/varve/infra/testkit/conda"
	"github.com/varve-io/varve/infra/testkit/gotest"
)

// A target is a platform and a comma-separated list of build tags.
type target struct{ goos, goarch, tags string }

// targets lists the builds in which a file may be linted. The first one that includes the file is used.
var targets = []target{
	{runtime.GOOS, runtime.GOARCH, gotest.Tags()},
	{runtime.GOOS, runtime.GOARCH, gotest.Tags() + ",race"},
	{"linux", "amd64", gotest.Tags()},
	{"darwin", "arm64", gotest.Tags()},
	{"windows", "amd64", gotest.Tags()},
}

// A lintRun is one run of the linter, in the directory of one module.
type lintRun struct {
	module string
	target
}

// lintBase is the commit of the first release. Code that has not changed since is not linted.
const lintBase = "1d48396d13f1d81d89b2bdeda469bcfdf6f0d5ca"

// lint runs golangci-lint with the settings of .golangci.yml. Unlike a plain `golangci-lint run`, it also
// covers testdata, nested modules and other platforms. Unless the linter is
// installed, the go command builds the version pinned in tools.mod once, and caches it.
func lint(allPlatforms bool) (wrong string) {
	if failure("git", "cat-file", "-e", lintBase+"^{commit}") != "" {
		return fmt.Sprintf("release %.7s is not in the repository's history; in a shallow clone, run `git fetch --unshallow`", lintBase)
	}
	// The linter first compiles every dependency for another platform, so by default it leaves out
	// those files of other platforms that the last release already had.
	releases := gotest.Releases()
	platformsSince := releases[len(releases)-1].Commit
	if allPlatforms {
		platformsSince = lintBase
	}
	if linter, err := conda.GolangCILint().Find(); err == nil {
		return lintSince(linter, lintBase, platformsSince)
	}
	var buildLog strings.Builder
	tool := exec.Command("go", "tool", "-modfile=infra/ci/check/tools.mod", "-n", "golangci-lint")
	tool.Stderr = &buildLog
	linter, err := tool.Output()
	if err != nil {
		return fmt.Sprintf("%sbuilding golangci-lint: %v", buildLog.String(), err)
	}
	return lintSince(strings.TrimSpace(string(linter)), lintBase, platformsSince)
}

// lintSince runs the linter on the code in the current directory that is newer than a commit.
// Files of other platforms must also be newer than platformsSince.
func lintSince(linter, commit, platformsSince string) (wrong string) {
	runs, err := planLint(commit, platformsSince)
	if err != nil {
		return err.Error()
	}
	for r, dirs := range runs {
		run := exec.Command(linter, "run", "--build-tags="+r.tags)
		run.Args = append(run.Args, slices.Sorted(maps.Keys(dirs))...)
		if r.goos == "windows" {
			// Only the client commands build there. Tests do not, and helpers of the server look unused.
			run.Args = append(run.Args, "--tests=false", "--disable=unused")
		}
		run.Dir = r.module
		run.Env = slices.Concat(run.Environ(), allRenames(), []string{"GOOS=" + r.goos, "GOARCH=" + r.goarch})
		if out, err := run.CombinedOutput(); err != nil {
			wrong += fmt.Sprintf("in %s, for %s/%s:\n%sgolangci-lint: %v\n", r.module, r.goos, r.goarch, out, err)
		}
	}
	return wrong
}

// allRenames returns the environment variables that make git find moved files, however many there are.
// The linter would otherwise report the old lines of a file whose folder has moved.
func allRenames() []string {
	n, _ := strconv.Atoi(os.Getenv("GIT_CONFIG_COUNT")) // An unset variable counts as 0.
	return []string{fmt.Sprintf("GIT_CONFIG_COUNT=%d", n+1), fmt.Sprintf("GIT_CONFIG_KEY_%d=diff.renameLimit", n), fmt.Sprintf("GIT_CONFIG_VALUE_%d=0", n)}
}

// planLint returns the runs that cover every Go file added or changed since a commit, each with
// its package directories. It names the directories because the pattern ./... leaves out testdata.
func planLint(commit, platformsSince string) (map[lintRun]map[string]bool, error) {
	files, err := changedFiles(commit, "*.go")
	if err != nil {
		return nil, err
	}
	released, err := exec.Command("git", "ls-tree", "-r", platformsSince).Output()
	if err != nil {
		return nil, fmt.Errorf("git ls-tree %s: %w", platformsSince, err)
	}
	runs := map[lintRun]map[string]bool{}
	for _, file := range files {
		t, err := targetOf(file)
		if err != nil {
			return nil, err
		}
		if t.goos != runtime.GOOS && strings.Contains(string(released), " blob "+strings.TrimSpace(output("git", "hash-object", file))+"\t") {
			continue
		}
		r := lintRun{moduleOf(file), t}
		dir, err := filepath.Rel(r.module, filepath.Dir(file))
		if err != nil {
			return nil, err
		}
		if runs[r] == nil {
			runs[r] = map[string]bool{}
		}
		runs[r]["./"+dir] = true
	}
	return runs, nil
}

// changedFiles returns the files that match a git pathspec and were added or changed since a commit.
func changedFiles(commit, pathspec string) ([]string, error) {
	var files []string
	for _, args := range [][]string{
		{"diff", "-z", "--name-only", "--no-renames", "--diff-filter=d", commit},
		{"ls-files", "-z", "--others", "--exclude-standard"},
	} {
		out, err := exec.Command("git", append(args, "--", pathspec)...).Output()
		if err != nil {
			return nil, fmt.Errorf("git %s: %w", args[0], err)
		}
		files = append(files, strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })...)
	}
	return files, nil
}

// targetOf returns the first target whose build includes a file.
func targetOf(file string) (target, error) {
	for _, t := range targets {
		c := build.Default
		c.GOOS, c.GOARCH, c.BuildTags = t.goos, t.goarch, strings.Split(t.tags, ",")
		if ok, err := c.MatchFile(filepath.Split(file)); ok || err != nil {
			return t, err
		}
	}
	return target{}, fmt.Errorf("%s cannot be linted because no known build includes it: add its platform or build tag to the targets in infra/ci/check/lint.go", file)
}

// moduleOf returns the directory of the module that contains a file.
func moduleOf(file string) string {
	dir := filepath.Dir(file)
	for ; dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
}
