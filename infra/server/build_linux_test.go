package server

import (
	"debug/elf"
	"testing"
)

func TestTheBinaryIsStatic(t *testing.T) {
	t.Setenv("CGO_ENABLED", "1")
	t.Chdir("../..")
	path, err := Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f, err := elf.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if libraries, err := f.ImportedLibraries(); err != nil || len(libraries) > 0 {
		t.Errorf("it needs %v: %v", libraries, err)
	}
}
