package server

import (
	"os/exec"
	"strings"
	"testing"
)

func TestTheBinaryShowsItsCommit(t *testing.T) {
	t.Setenv("GOFLAGS", "-buildvcs=false -ldflags=-w")
	t.Chdir("../..")
	head, err := exec.Command("git", "rev-parse", "HEAD").Output()
	if err != nil {
		t.Fatal(err)
	}
	path, err := Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(path, "version").Output()
	if want := "commit " + string(head[:12]); err != nil || !strings.Contains(string(out), want) {
		t.Errorf("varve version printed %q (error %v), want %q in it", out, err, want)
	}
}
