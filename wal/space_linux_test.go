package wal

import (
	"path"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/wal/vfs"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// The same on a real file system of 8 MiB, where this process may mount one.
func TestW4_FullTmpfs(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Logf("no right to mount a file system here (%v): the one in memory has to do", err)
		mem := vfstest.NewMem(2)
		mem.SetCapacity(24 * fileSize)
		fullDisk(t, testOptions(mem), "data/hog")
		return
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	opts := testOptions(vfs.OS())
	opts.Dir, opts.WitnessDir = path.Join(dir, "data"), path.Join(dir, "run")
	opts.FileSize, opts.Budget = 256<<10, 64*256<<10
	fullDisk(t, opts, path.Join(dir, "hog"))
}
