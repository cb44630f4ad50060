package cli_test

import (
	"os"
	"path/filepath"
	"testing"
)

// The advice of a refused start is followed, and the server starts with its records.
func TestSalvageAfterACorruptSuperblock(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	s := dev(t, "--data", data)
	good(t, s.address, "kept\n", "append", "logs/app")
	s.stop()
	has(t, good(t, "", "", "wal", "salvage", data, "--yes"), "Nothing was changed")
	if err := os.WriteFile(filepath.Join(data, "superblock.a"), []byte("not a superblock"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the dry run changes nothing
		has(t, good(t, "", "", "wal", "salvage", data), "superblock.a", "The whole readable log is kept", "--yes")
	}
	has(t, good(t, "", "", "wal", "salvage", data, "--yes"), "Start the broker")
	s = dev(t, "--data", data)
	good(t, s.address, "new\n", "append", "logs/app")
	if got := good(t, s.address, "", "read", "logs/app"); got != "kept\nnew\n" {
		t.Errorf("read %q, want both records", got)
	}
}
