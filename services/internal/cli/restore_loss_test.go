package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

// Rows: S10. The test follows the advice of a restore that finds a gap.
func TestRestoreWithAMissingPack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	listen, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	objects := "dir://" + filepath.Join(dir, "objects")
	serve := func(data string) *server {
		return newSingle(t, listen, "--data", filepath.Join(dir, data), "--objects", objects, "--auto-create", "--wal-budget", "64MiB").up()
	}
	s := serve("old")
	good(t, listen, "lost\n", "append", "logs/app", "--ack", "archive")
	packs, err := filepath.Glob(filepath.Join(dir, "objects", "packs", "*", "uploaded", "*.pack"))
	if err != nil || len(packs) != 1 {
		t.Fatalf("packs = %q, %v, want one", packs, err)
	}
	good(t, listen, "kept\n", "append", "logs/app", "--ack", "archive")
	s.Kill()
	// Without the later roots, no round of the compactor has indexed the pack.
	roots, _ := filepath.Glob(filepath.Join(dir, "objects", "roots", "*"))
	for _, file := range append(packs, roots[1:]...) {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}

	args := []string{"restore", "--yes", "--from", objects, "--data", filepath.Join(dir, "new")}
	if r := varve(t, "", "", append(args, "--dry-run")...); r.code != 1 || !strings.Contains(r.err, "offsets 0 to 0") || !strings.Contains(r.err, "--accept-loss") {
		t.Fatalf("restore = %+v, want a refusal that names the gap and the flag", r)
	}
	if r := varve(t, "", "", append(args, "--accept-loss")...); r.code != 0 || !strings.Contains(r.err, "lost: shard logs/app") {
		t.Fatalf("restore --accept-loss = %+v, want success with a warning", r)
	}
	serve("new")
	if r := varve(t, listen, "", "read", "logs/app", "--from", "start"); r.code == 0 || r.out != "" {
		t.Errorf("read across the gap = %+v, want an error", r)
	}
	good(t, listen, "", "stream", "repair", "logs/app", "--yes")
	if got := good(t, listen, "", "read", "logs/app", "--from", "start"); got != "kept\n" {
		t.Errorf("records after the repair = %q, want the second one", got)
	}
}
