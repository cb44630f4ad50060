//go:build linux && system

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A write is in the kernel's pages before it reaches the disk. Whoever looks at the file
// between the two must not bring back the page of before, which others could read later.
func TestReadsBesideAWriteBringBackNothing(t *testing.T) {
	d := newDisk(filepath.Join(t.TempDir(), "disk"), 1<<20)
	must(t, d.mount())
	defer func() { must(t, d.unmount()) }()
	f, err := os.Create(filepath.Join(d.dir, "f"))
	must(t, err)
	defer f.Close()
	read := func() string {
		b := make([]byte, 3)
		_, err := f.ReadAt(b, 0)
		must(t, err)
		return string(b)
	}
	_, err = f.WriteAt(bytes.Repeat([]byte("old "), 1024), 0) // a whole page, at a time that the kernel has not seen
	must(t, err)

	arrived, release, written := make(chan bool), make(chan bool), make(chan error)
	d.faults.Hook(func(o vfstest.Op) {
		if o.Kind == vfstest.OpWrite {
			arrived <- true
			<-release
		}
	}, nil)
	go func() {
		_, err := f.WriteAt([]byte("new"), 0)
		written <- err
	}()
	<-arrived
	_, err = f.Stat()
	must(t, err)
	if got := read(); got != "new" {
		t.Errorf("reads %q where the new bytes were already", got)
	}
	close(release)
	must(t, <-written)
}
