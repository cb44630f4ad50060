package server

import (
	"os/exec"
	"strings"
	"testing"
)

// built calls Build in an environment that asks for cgo and for other linker flags. All callers
// use one directory, so the go command links the binary only once.
func built(t *testing.T) string {
	t.Setenv("CGO_ENABLED", "1")
	t.Setenv("GOFLAGS", "-buildvcs=false -ldflags=-w")
	t.Chdir("../../..")
	path, err := Build(t.Context(), "bin/test/with-commit")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestTheBinaryShowsItsCommit(t *testing.T) {
	head, err := exec.Command("git", "rev-parse", "HEAD").Output()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(built(t), "version").Output()
	if want := "commit " + string(head[:12]); err != nil || !strings.Contains(string(out), want) {
		t.Errorf("varve version printed %q (error %v), want %q in it", out, err, want)
	}
}
