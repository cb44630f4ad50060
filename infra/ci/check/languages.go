package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/varve-io/varve/infra/testkit/apt"
	"github.com/varve-io/varve/infra/testkit/conda"
)

func lintPython() string {
	// Third-party modules are installed only by the tests that use them.
	return lintSources(".py", conda.Ruff().Find, "check", "--no-cache", "--config=infra/ci/check/ruff.toml") +
		lintSources(".py", conda.Mypy().Find, "--cache-dir=bin/mypy", "--check-untyped-defs", "--ignore-missing-imports")
}

func lintJava() string {
	find := func() (string, error) { return apt.Find("checkstyle") }
	return lintSources(".java", find, "-c", "infra/ci/check/checkstyle.xml")
}

func lintShell() string { return lintSources(".sh", conda.ShellCheck().Find) }

// lintWorkflows checks the GitHub workflows, and the shell commands in them.
func lintWorkflows() string {
	actionlint, err := conda.Actionlint().Find()
	if err != nil {
		return err.Error()
	}
	shellcheck, err := conda.ShellCheck().Find()
	if err != nil {
		return err.Error()
	}
	return failure(actionlint, "-shellcheck", shellcheck)
}

// lintSources runs a linter on the new and changed files of one language.
func lintSources(extension string, find func() (string, error), args ...string) string {
	files, err := sourcesSince(lintBase, extension)
	if err != nil {
		return err.Error() + "\n"
	}
	if len(files) == 0 {
		return ""
	}
	linter, err := find()
	if err != nil {
		return err.Error() + "\n"
	}
	return failure(linter, append(args, files...)...)
}

// interpreters recognizes the language of a script whose name has no extension.
var interpreters = map[string]*regexp.Regexp{
	".sh": regexp.MustCompile(`^#!.*\b(ba|da)?sh\b`),
	".py": regexp.MustCompile(`^#!.*\bpython`),
}

// sourcesSince returns the files of one language that were added or changed since a commit.
func sourcesSince(commit, extension string) ([]string, error) {
	files, err := changedFiles(commit, ".")
	if err != nil {
		return nil, err
	}
	var sources []string
	for _, file := range files {
		matches := filepath.Ext(file) == extension
		if firstLine := interpreters[extension]; firstLine != nil && filepath.Ext(file) == "" {
			text, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			matches = firstLine.Match(text)
		}
		// "make test-sdks" checks the Python SDK more strictly, with its dependencies.
		if matches && !strings.HasPrefix(file, "sdk/python/") {
			sources = append(sources, file)
		}
	}
	return sources, nil
}
