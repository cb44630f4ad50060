package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/conda"
	"github.com/varve-io/varve/infra/testkit/gotest"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func git(t *testing.T, args ...string) {
	t.Helper()
	config := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
	if out, err := exec.Command("git", append(config, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("git %v: %v\n%s", args, err, out)
	}
}

// A script replaces the linter, which takes minutes to build. It prints its arguments and the
// difference that the linter would get from git.
func TestLintCoversEveryNewFile(t *testing.T) {
	linter := filepath.Join(t.TempDir(), "linter")
	writeFile(t, linter, "#!/bin/sh\necho \"$GOOS $*\"\ngit diff --name-status HEAD\nexit 1\n")
	t.Chdir(t.TempDir())
	writeFile(t, "released/a.go", "package released\n")
	writeFile(t, "moved/old.go", "package moved\n")
	git(t, "init")
	git(t, "add", ".")
	git(t, "commit", "-m", "Release")
	git(t, "mv", "moved/old.go", "moved/new.go")
	writeFile(t, "tagged/a_test.go", "//go:build system\n\npackage tagged\n")
	writeFile(t, "other/a_windows.go", "package other\n")
	writeFile(t, "x/testdata/a.go", "package main\n")
	writeFile(t, "nested/go.mod", "module nested\n")
	writeFile(t, "nested/inner/a.go", "package inner\n")

	got := lintSince(linter, "HEAD", "HEAD")
	for _, want := range []string{"R100\tmoved/old.go\tmoved/new.go", " ./moved ./tagged ./x/testdata\n", "--build-tags=system", "windows run", " ./other --tests=false", "in nested,", " ./inner\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("the linter's runs lack %q:\n%s", want, got)
		}
	}
	if strings.Contains(got, "./released") {
		t.Errorf("an unchanged package was linted:\n%s", got)
	}
	git(t, "add", ".")
	git(t, "commit", "-m", "Second release")
	git(t, "mv", "other", "elsewhere")
	if got := lintSince(linter, "HEAD~", "HEAD"); strings.Contains(got, "windows run") || !strings.Contains(got, " ./moved") {
		t.Errorf("want no run for the released file of another platform, got:\n%s", got)
	}

	writeFile(t, "tagged/b.go", "//go:build unknown\n\npackage tagged\n")
	if got := lintSince(linter, "HEAD", "HEAD"); !strings.Contains(got, "tagged/b.go cannot be linted") {
		t.Errorf("result for a file with an unknown build tag = %q, want an error that names it", got)
	}
}

func TestLinterSettingsMatchTheCheck(t *testing.T) {
	settings, err := os.ReadFile("../../../.golangci.yml")
	if err != nil {
		t.Fatal(err)
	}
	tags := strings.ReplaceAll(gotest.Tags(), ",", ", ")
	for _, want := range []string{"new-from-rev: " + lintBase, "build-tags: [" + tags + "]"} {
		if !strings.Contains(string(settings), want) {
			t.Errorf(".golangci.yml lacks the line %q", want)
		}
	}
}

func TestInstalledAndBuiltLinterHaveOneVersion(t *testing.T) {
	want := "golangci-lint/v2 v" + conda.GolangCILint().Version + " "
	if pins, err := os.ReadFile("tools.mod"); err != nil || !strings.Contains(string(pins), want) {
		t.Errorf("tools.mod lacks %q (error: %v)", want, err)
	}
}

func TestOtherLanguagesAreFoundByNameOrFirstLine(t *testing.T) {
	t.Chdir(t.TempDir())
	writeFile(t, "released.sh", "#!/bin/sh\n")
	git(t, "init")
	git(t, "add", ".")
	git(t, "commit", "-m", "Release")
	writeFile(t, "a.sh", "true\n")
	writeFile(t, "debian/postinst", "#!/usr/bin/env bash\n")
	writeFile(t, "notes", "A script starts with\n#!/bin/sh\n")
	writeFile(t, "testdata/A.java", "")
	writeFile(t, "testdata/a.py", "")
	writeFile(t, "tool", "#!/usr/bin/python3\n")
	for extension, want := range map[string]string{
		".sh":   "a.sh debian/postinst",
		".py":   "testdata/a.py tool",
		".java": "testdata/A.java",
	} {
		if got, err := sourcesSince("HEAD", extension); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s files = %q, %v, want %s", extension, got, err, want)
		}
	}
}
