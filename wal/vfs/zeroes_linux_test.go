package vfs

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteZeroesReplacesCachedBytesAndLeavesAnOrdinaryFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	f, err := OS().Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	const from, to = directAlignment, 2*directStep + 3*directAlignment
	if _, err := f.WriteAt(bytes.Repeat([]byte{7}, 2*from), 0); err != nil {
		t.Fatal(err)
	}
	if err := WriteZeroes(f, from, to+1); !errors.Is(err, errors.ErrUnsupported) {
		t.Fatalf("writing an unaligned range: %v, want ErrUnsupported", err)
	}
	err = WriteZeroes(f, from, to)
	if errors.Is(err, errors.ErrUnsupported) { // The file must stay usable on a file system without direct I/O.
		_, err = f.WriteAt(make([]byte, to-from), from)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{1}, from+1); err != nil {
		t.Fatalf("an unaligned write afterwards: %v", err)
	}
	want := append(bytes.Repeat([]byte{7}, from), make([]byte, to-from)...)
	want[from+1] = 1
	if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file has %d bytes and error %v, want %d with zeroes from offset %d", len(got), err, to, from)
	}
}
