package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

// A step returns what is wrong, or "".
type step struct {
	name, remedy string
	check        func() string
}

func steps(all bool) []step {
	list := []step{
		{"format", "run gofmt -w on these files", func() string { return output("gofmt", "-l", ".") }},
		{"lint", "", func() string { return lint(all) }},
		{"python", "", lintPython},
		{"java", "", lintJava},
		{"shell", "", lintShell},
		{"modules", "run go mod tidy in these modules", func() string { return inModules("mod", "tidy", "-diff") }},
		{"protobuf", "run sdk/proto/generate.sh and commit what it changes", generated},
		{"conventions", "", func() string { return failure("go", "test", "-vet=off", "-count=1", "./infra/ci/lint") }},
	}
	if all {
		// The linter includes vet, but reports only the lines that changed since the first release.
		list = append(list, step{"vet", "", func() string { return inModules("vet", "-tags="+gotest.Tags(), "./...") }})
		list = append(list, step{"workflows", "", lintWorkflows})
	}
	return list
}

func main() {
	all := flag.Bool("all", false, "also lint the GitHub workflows and the released files of other platforms, and vet the unchanged lines of the first release")
	flag.Parse()
	failed := false
	for _, s := range steps(*all) {
		start := time.Now()
		wrong := s.check()
		if wrong == "" {
			fmt.Printf("ok    %-12s %5.1fs\n", s.name, time.Since(start).Seconds())
			continue
		}
		failed = true
		fmt.Printf("FAIL  %-12s %5.1fs  %s\n%s\n", s.name, time.Since(start).Seconds(), s.remedy, strings.TrimSpace(wrong))
	}
	if failed {
		os.Exit(1)
	}
}

// output is what a command prints: for tools that list what is wrong.
func output(name string, args ...string) string {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%s%s: %v", out, name, err)
	}
	return string(out)
}

// failure is what a command prints when it fails.
func failure(name string, args ...string) string {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%s%s: %v", out, name, err)
	}
	return ""
}

// inModules is the failure of a go command in each module.
func inModules(args ...string) (wrong string) {
	for _, dir := range gotest.Modules() {
		if out := failure("go", append([]string{"-C", dir}, args...)...); out != "" {
			wrong += fmt.Sprintf("in %s:\n%s\n", dir, out)
		}
	}
	return wrong
}

// generated lints the protobuf files and generates their code again: nothing
// may change.
func generated() string {
	const folder = "sdk/proto"
	const peers = "services/internal/cluster/peerpb"
	if _, err := os.Stat(folder); errors.Is(err, os.ErrNotExist) {
		return ""
	}
	before, err := sums(folder, peers)
	if err != nil {
		return err.Error()
	}
	if wrong := failure("sh", folder+"/generate.sh"); wrong != "" {
		return wrong
	}
	after, err := sums(folder, peers)
	if err != nil {
		return err.Error()
	}
	var changed []string
	for path, sum := range after {
		if before[path] != sum {
			changed = append(changed, path+" differs from the code that the protobuf files generate")
		}
	}
	return strings.Join(changed, "\n")
}

// sums returns the checksum of every file in the folders, by its path.
func sums(folders ...string) (map[string][32]byte, error) {
	all := map[string][32]byte{}
	add := func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		all[path] = sha256.Sum256(data)
		return err
	}
	for _, folder := range folders {
		if err := filepath.WalkDir(folder, add); err != nil {
			return nil, err
		}
	}
	return all, nil
}
