package main

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/varve-io/varve/infra/gotest"
)

// lint runs golangci-lint's default linters on the code, tests included, that is new since the
// last release. The go command builds the version pinned in tools.mod once, and caches it.
func lint() (wrong string) {
	if failure("git", "cat-file", "-e", gotest.Release+"^{commit}") != "" {
		return fmt.Sprintf("release %.7s is not in the repository's history; in a shallow clone, run `git fetch --unshallow`", gotest.Release)
	}
	var buildLog strings.Builder
	build := exec.Command("go", "tool", "-modfile=infra/check/tools.mod", "-n", "golangci-lint")
	build.Stderr = &buildLog
	linter, err := build.Output()
	if err != nil {
		return fmt.Sprintf("%sbuilding golangci-lint: %v", buildLog.String(), err)
	}
	for _, dir := range gotest.Modules() {
		run := exec.Command(strings.TrimSpace(string(linter)), "run", "--no-config", "--default=standard", "--new-from-rev="+gotest.Release,
			"--max-issues-per-linter=0", "--max-same-issues=0", "--allow-serial-runners", "./...")
		run.Dir = dir
		if out, err := run.CombinedOutput(); err != nil {
			wrong += fmt.Sprintf("in %s:\n%sgolangci-lint: %v\n", dir, out, err)
		}
	}
	return wrong
}
