package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheEnvironmentNamesTheSharedBinary(t *testing.T) {
	dir := t.TempDir()
	given := filepath.Join(dir, "varve")
	if err := os.WriteFile(given, nil, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv(BinaryVariable, given)
	if got, err := TestBinary(); got != given || err != nil {
		t.Errorf("TestBinary() = %q, %v, want %q", got, err, given)
	}
	t.Chdir(dir)
	for _, wrong := range []string{"varve", dir, filepath.Join(dir, "missing", "varve")} {
		t.Setenv(BinaryVariable, wrong)
		if _, err := TestBinary(); err == nil || !strings.Contains(err.Error(), BinaryVariable) {
			t.Errorf("with %q: error = %v, want one that names %s", wrong, err, BinaryVariable)
		}
	}
}
