package tiering

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// onDisk gives a store a cache on disk, and little memory.
func onDisk(dir string) func(*Options) {
	return func(o *Options) {
		o.CacheBytes, o.DiskDir, o.DiskBytes = 1, dir, 1<<20
		o.DiskFree = func() (uint64, error) { return 1 << 40, nil }
	}
}

// warm reads all of the archive twice, as far apart as it takes to be worth the disk.
func (w *world) warm(s *Store) {
	w.t.Helper()
	for range 2 {
		r := s.NewReader(w.manifest, w.refetch)
		got, err := readAll(w.t.Context(), r, w.start, 700)
		r.Close()
		if err != nil {
			w.t.Fatal(err)
		}
		sameEntries(w.t, got, w.archived(0))
		w.clock.advance(time.Minute)
	}
}

// Rows: T11
// What was read more than once costs no request after a restart.
func TestT11_NoRequestFromAWarmDisk(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.append(9)
		w.archive()
	}
	dir := filepath.Join(t.TempDir(), "cache")
	s := w.open(onDisk(dir))
	w.warm(s)
	s.Close()
	s = w.open(onDisk(dir))
	w.b.ResetCounts()
	r := s.NewReader(w.manifest, w.refetch)
	defer r.Close()
	got, err := readAll(t.Context(), r, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	sameEntries(t, got, w.archived(0))
	if n := w.b.Count(fault.Any); n != 0 {
		t.Fatalf("%d requests", n)
	}
	if st := s.Stats().Disk; st.Hits == 0 || st.Misses != 0 {
		t.Fatalf("%+v", st)
	}
}

// Whatever happens to the files, readers get what was archived.
func TestDiskCacheIsNeverBelieved(t *testing.T) {
	w := newWorld(t)
	for range 3 {
		w.append(9)
		w.archive()
	}
	for name, harm := range map[string]func(path string) error{
		"deleted": os.Remove,
		"emptied": func(path string) error { return os.Truncate(path, 0) },
		"rotten": func(path string) error {
			b, err := os.ReadFile(path)
			if err == nil {
				b[len(b)/2] ^= 4
				err = os.WriteFile(path, b, 0o600)
			}
			return err
		},
	} {
		dir := filepath.Join(t.TempDir(), "cache")
		s := w.open(onDisk(dir))
		w.warm(s)
		s.Close()
		files := filesIn(t, dir)
		for _, path := range files {
			if err := harm(path); err != nil {
				t.Fatal(err)
			}
		}
		s = w.open(onDisk(dir))
		w.warm(s)
		if st := s.Stats(); len(files) == 0 || st.Gets == 0 || name != "deleted" && st.Disk.Damaged != uint64(len(files)) || st.Damaged != 0 {
			t.Errorf("%s: %d files, %+v", name, len(files), st)
		}
	}
}

func filesIn(t *testing.T, dir string) (files []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(files, func(path string) bool { return filepath.Base(path) == "name" })
}

// Rows: N13
// What is deleted leaves the disk too, and nothing else does.
func TestN13_DeletedLeavesTheDisk(t *testing.T) {
	w := newWorld(t)
	w.append(9)
	w.archive()
	other := &world{t: t, b: w.b, s: w.s, clock: w.clock, shard: shardNamed("app", 78), lin: w.lin, now: 1000}
	other.elect()
	other.append(9)
	other.archive()
	dir := filepath.Join(t.TempDir(), "cache")
	s := w.open(onDisk(dir))
	w.warm(s)
	other.warm(s)
	s.Close()
	both := len(filesIn(t, dir))
	s = w.open(onDisk(dir))
	if err := s.Tombstones().Put(t.Context(), meta.Tombstone{Stream: w.shard.Stream, Through: w.shard.Incarnation}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.SweepIncarnation(t.Context(), IncarnationRequest{Stream: w.shard.Stream, Incarnation: w.shard.Incarnation}); err != nil {
		t.Fatal(err)
	}
	s.Close()
	if left := len(filesIn(t, dir)); both == 0 || 2*left != both {
		t.Fatalf("%d files are left of %d, when one of two equal streams was deleted", left, both)
	}
	s = w.open(onDisk(dir))
	w.b.ResetCounts()
	r := s.NewReader(other.manifest, other.refetch)
	defer r.Close()
	if _, err := r.Read(t.Context(), meta.Offset(0), 1); err != nil || w.b.Count(fault.Any) != 0 {
		t.Fatalf("%v, %d requests", err, w.b.Count(fault.Any))
	}
}
