package apt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingProgramIsNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if _, err := Find("strace"); err == nil || !strings.Contains(err.Error(), "run make deps") {
		t.Errorf("Find error = %v, want the advice to run make deps", err)
	}
	if _, err := Ensure(t.Context(), "cc", "gcc", "libc6-dev"); err == nil || !strings.Contains(err.Error(), "gcc libc6-dev") {
		t.Errorf("Ensure error without apt-get = %v, want the names of the packages", err)
	}
}

// PATH contains only scripts, so the test installs nothing on the machine.
func TestEnsureInstallsMissingProgram(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for name, body := range map[string]string{
		"sudo":    `exec "$@"`,
		"true":    "",
		"env":     `shift 2; exec "$@"`,
		"apt-get": `case "$*" in install*" tool-package "*) /bin/cp "$PATH/true" "$PATH/tool";; esac`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+body+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	want := filepath.Join(dir, "tool")
	if got, err := Ensure(t.Context(), "tool", "tool-package"); got != want || err != nil {
		t.Errorf("Ensure = %q, %v, want %q", got, err, want)
	}
}
