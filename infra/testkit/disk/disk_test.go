//go:build system

package disk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// program is compiled once for all tests.
var program string

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "varve-disk-")
	if err == nil {
		defer os.RemoveAll(dir)
		program, err = Build(context.Background(), dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// mounted is a fresh disk, and a path on it.
func mounted(t *testing.T, size int64) (*Disk, func(string) string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "disk")
	d, err := Mount(t.Context(), program, dir, size)
	must(t, err)
	t.Cleanup(func() {
		must(t, d.Close())
		if names, err := os.ReadDir(dir); err != nil || len(names) > 0 {
			t.Errorf("still there after the end: %v, %v", names, err)
		}
	})
	return d, func(name string) string { return filepath.Join(dir, name) }
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// write replaces a file's content and leaves it open.
func write(t *testing.T, path, content string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	_, err = f.WriteAt([]byte(content), 0)
	must(t, err)
	return f
}

func syncDir(t *testing.T, path string) {
	t.Helper()
	d, err := os.Open(path)
	must(t, err)
	must(t, errors.Join(d.Sync(), d.Close()))
}

func look(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return "<none>"
	}
	must(t, err)
	return string(b)
}

// What was synced is there after a power cut, and nothing else.
func TestCutForgetsWhatWasNotSynced(t *testing.T) {
	d, at := mounted(t, 1<<30)
	must(t, os.Mkdir(at("d"), 0o700))
	synced, unsynced := write(t, at("d/synced"), "old"), write(t, at("d/unsynced"), "old")
	must(t, os.WriteFile(at("d/renamed"), []byte("old"), 0o600))
	must(t, errors.Join(synced.Sync(), unsynced.Sync()))
	syncDir(t, at("d"))
	syncDir(t, at(""))
	for _, f := range []*os.File{synced, unsynced} {
		_, err := f.WriteAt([]byte("new, and longer"), 0)
		must(t, err)
	}
	must(t, synced.Sync())
	must(t, write(t, at("d/nameless"), "synced without its name").Sync())
	must(t, os.Rename(at("d/synced"), at("d/moved")))
	if got := look(t, at("d/unsynced")) + look(t, at("d/moved")); got != "new, and longernew, and longer" {
		t.Fatalf("before the cut: %q", got)
	}
	must(t, d.Cut(Nothing, 1))
	for name, want := range map[string]string{
		"d/synced": "new, and longer", "d/unsynced": "old", "d/renamed": "", "d/nameless": "<none>", "d/moved": "<none>",
	} {
		if got := look(t, at(name)); got != want {
			t.Errorf("%s is %q after the cut, want %q", name, got, want)
		}
	}
	must(t, d.Cut(All, 1)) // all is synced now
	if got := look(t, at("d/synced")); got != "new, and longer" {
		t.Errorf("after another cut: %q", got)
	}
}

func TestCutTears(t *testing.T) {
	d, at := mounted(t, 1<<30)
	old, fresh := bytes.Repeat([]byte("o"), 5000), bytes.Repeat([]byte("n"), 5000)
	seen := map[string]bool{}
	for seed := range uint64(40) {
		f := write(t, at("f"), string(old))
		must(t, f.Sync())
		syncDir(t, at(""))
		write(t, at("f"), string(fresh))
		must(t, d.Cut(Torn, seed))
		switch n := bytes.Count([]byte(look(t, at("f"))), []byte("n")); n {
		case 0:
			seen["lost"] = true
		case len(fresh):
			seen["kept"] = true
		default:
			seen["torn"] = true
		}
	}
	if len(seen) != 3 {
		t.Errorf("of lost, kept and torn there was only %v", seen)
	}
}

// As in the kernel: after a failed fsync the pages are readable and clean, the next fsync
// has nothing to do, and the power cut takes them.
func TestFailedSync(t *testing.T) {
	d, at := mounted(t, 1<<30)
	f := write(t, at("f"), "old")
	must(t, f.Sync())
	syncDir(t, at(""))
	write(t, at("f"), "new")
	must(t, d.Fail(Sync))
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("fsync: %v", err)
	}
	must(t, d.Heal())
	must(t, f.Sync())
	if got := look(t, at("f")); got != "new" {
		t.Errorf("before the cut: %q", got)
	}
	must(t, d.Cut(Nothing, 1))
	if got := look(t, at("f")); got != "old" {
		t.Errorf("after the cut: %q", got)
	}
}

func TestFullDiskAndFailingWrites(t *testing.T) {
	d, at := mounted(t, 1<<20)
	f := write(t, at("f"), "x")
	if _, err := f.WriteAt(make([]byte, 2<<20), 0); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("more than the disk holds: %v", err)
	}
	must(t, f.Truncate(1))
	if info, err := os.Stat(at("f")); err != nil || info.Size() != 1 || info.Sys().(*syscall.Stat_t).Blocks != 8 {
		t.Errorf("a byte takes %+v, %v", info, err)
	}
	refused := func(want syscall.Errno) {
		t.Helper()
		if _, err := f.WriteAt([]byte("y"), 1<<16); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	must(t, d.Fill())
	refused(syscall.ENOSPC)
	must(t, d.Fail(Write))
	refused(syscall.EIO)
	var st unix.Statfs_t
	must(t, unix.Statfs(at(""), &st))
	if st.Bavail != 0 {
		t.Errorf("a full disk has %d blocks", st.Bavail)
	}
	must(t, d.Heal())
	_, err := f.WriteAt([]byte("y"), 1<<16)
	must(t, err)
}

// What is written shows in a mapping that was there before: bbolt reads so.
func TestMappedFilesSeeWrites(t *testing.T) {
	_, at := mounted(t, 1<<30)
	f := write(t, at("f"), string(make([]byte, 8192)))
	m, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(m)
	for _, s := range []string{"one", "two"} {
		_, err = f.WriteAt([]byte(s), 4096)
		must(t, err)
		if got := string(m[4096:4099]); got != s {
			t.Errorf("the mapping shows %q, want %q", got, s)
		}
	}
}

// A killed program leaves a mount that answers nobody; the next one takes it over.
func TestMountAfterAKill(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "disk")
	d, err := Mount(t.Context(), program, dir, 1<<20)
	must(t, err)
	must(t, d.command.Process.Kill())
	if err := d.Close(); err == nil {
		t.Error("a killed program ended well")
	}
	if _, err := os.ReadDir(dir); !errors.Is(err, syscall.ENOTCONN) {
		t.Errorf("what a killed program leaves answers %v", err)
	}
	d, err = Mount(t.Context(), program, dir, 1<<20)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "f"), nil, 0o600))
	must(t, d.Close())
}
