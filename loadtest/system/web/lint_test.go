//go:build web && system

package web

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// sourceFiles lists the files of the tree that match the patterns, relative to the tree's root.
func sourceFiles(t *testing.T, patterns ...string) []string {
	t.Helper()
	args := append([]string{"-C", "../../..", "ls-files", "--cached", "--others", "--exclude-standard", "--"}, patterns...)
	out, err := exec.CommandContext(t.Context(), "git", args...).Output()
	check(t, err)
	names := strings.Fields(string(out))
	if len(names) == 0 {
		t.Fatalf("no file matches %v", patterns)
	}
	return names
}

// TestLintJavaScript applies ESLint's recommended rules to all JavaScript in the tree.
func TestLintJavaScript(t *testing.T) {
	t.Parallel()
	p := newProject(t, "lint")
	command := p.node(t, nil, p.program("eslint"), "--max-warnings=0", "--config", filepath.Join(p.dir, "eslint.config.js"))
	command.Args = append(command.Args, sourceFiles(t, "*.js", "*.mjs")...)
	command.Dir = "../../.."
	run(t, command)
}

// TestLintLockFiles checks that the lock files work with any registry or mirror.
func TestLintLockFiles(t *testing.T) {
	t.Parallel()
	for _, name := range sourceFiles(t, "*/package-lock.json") {
		text, err := os.ReadFile(filepath.Join("../../..", name))
		check(t, err)
		if strings.Contains(string(text), `"resolved":`) {
			t.Errorf("%s names a registry: write it with --omit-lockfile-registry-resolved", name)
		}
	}
}
