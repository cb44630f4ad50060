package diskcache

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

// world is a cache on a real directory of a disk whose free room and clock are scripted.
type world struct {
	*Cache
	t    *testing.T
	dir  string
	free atomic.Int64
	now  atomic.Int64 // s
}

func newWorld(t *testing.T, limit int64) *world {
	w := &world{t: t, dir: filepath.Join(t.TempDir(), "cache")}
	w.free.Store(1 << 40)
	w.now.Store(1_700_000_000)
	w.open(limit)
	t.Cleanup(func() { w.Close() })
	return w
}

func (w *world) open(limit int64) {
	w.Cache = Open(Options{
		Dir: w.dir, Limit: limit, Now: func() time.Time { return time.Unix(w.now.Load(), 0) },
		Free: func() (uint64, error) { return uint64(w.free.Load()), nil },
	})
}

const size = 50_000

func key(i int) Key { return Key{Folder: fmt.Sprint("f", i%3), Object: fmt.Sprint("o", i), At: 7} }

func data(i int) []byte { return bytes.Repeat([]byte{byte(i)}, size) }

// settle waits until the keeper has done what it was told.
func (w *world) settle() { w.call(w.flush) }

// keep asks for pieces twice.
func (w *world) keep(pieces ...int) {
	for _, i := range pieces {
		w.Asked(key(i), data(i))
		w.now.Add(20)
		w.Asked(key(i), data(i))
		w.settle()
	}
}

func (w *world) get(i int) bool {
	b := w.Get(key(i), size, func(b []byte) error {
		if !bytes.Equal(b, data(i)) {
			return errors.New("not what was kept")
		}
		return nil
	})
	return b != nil
}

// files is what really lies on the disk.
func (w *world) files() (n int, bytes int64) {
	_ = filepath.Walk(w.dir, func(_ string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() && info.Name() != nameFile {
			n++
			bytes += info.Size()
		}
		return nil
	})
	return n, bytes
}

func TestKeepsWhatIsAskedForAgain(t *testing.T) {
	w := newWorld(t, 1<<20)
	for i := range 100 { // a scan, page by page
		for range 4 {
			w.Asked(key(i), data(i))
		}
		w.now.Add(1)
	}
	w.settle()
	if n, _ := w.files(); n != 0 {
		t.Fatalf("a scan left %d files", n)
	}
	w.keep(1, 2)
	if !w.get(1) || !w.get(2) || w.get(3) {
		t.Fatal("what was asked for twice is kept, and nothing else")
	}
	if st := w.Stats(); st.Hits != 2 || st.Misses != 1 || st.Written != 2 || st.Damaged != 0 {
		t.Fatalf("%+v", st)
	}
	w.Close()
	w.Close()
	w.open(1 << 20)
	if !w.get(1) || !w.get(2) {
		t.Fatal("it did not survive a restart")
	}
	if w.Get(Key{Folder: "f1", Object: "o1", At: 8}, size, func([]byte) error { return nil }) != nil {
		t.Fatal("another place of the object was taken for it")
	}
}

// The least recently used goes first, a restart included.
func TestStaysWithinItsLimit(t *testing.T) {
	w := newWorld(t, 1<<20)
	for i := range 60 {
		w.keep(i)
		w.now.Add(120)
		if !w.get(0) {
			t.Fatalf("what is used all the time was removed for piece %d", i)
		}
		if n, b := w.files(); b > 1<<20 || int64(n)*size != b {
			t.Fatalf("%d files of %d bytes", n, b)
		}
	}
	if n, b := w.files(); b < 1<<19 || w.Stats().Bytes < b {
		t.Fatalf("%d files of %d bytes, said to take %d", n, b, w.Stats().Bytes)
	}
	w.Close()
	w.open(1 << 18) // told to take less
	w.settle()
	if n, b := w.files(); b > 1<<18 || n == 0 || !w.get(0) || !w.get(59) || w.get(58-10) {
		t.Fatalf("%d files of %d bytes", n, b)
	}
}

// Rows: B89
// Tiny files count for what they cost, and what a kill or another version left is removed.
func TestB89_SideFilesGo(t *testing.T) {
	w := newWorld(t, 1<<20)
	for i := range 500 {
		k := Key{Folder: fmt.Sprint(i), Object: "tiny"}
		w.Asked(k, []byte("x"))
		w.now.Add(20)
		w.Asked(k, []byte("x"))
		w.settle()
	}
	if n, _ := w.files(); n > 128 || n < 64 {
		t.Fatalf("%d files", n)
	}
	w.Close()
	folder := hash("f1")
	for _, name := range []string{"new", "v0/index", "v0/a/b/c", folder + "/half.tmp"} {
		path := filepath.Join(w.dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data(0), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	w.open(1 << 20)
	w.settle()
	if _, b := w.files(); b > 128 {
		t.Fatalf("%d bytes of side files are left", b)
	}
	w.keep(1)
	if !w.get(1) {
		t.Fatal("nothing new is kept")
	}
}

func TestDamageIsRemoved(t *testing.T) {
	w := newWorld(t, 1<<20)
	path := key(1).path(w.dir)
	for name, damage := range map[string]func() error{
		"a flipped bit": func() error { b := data(1); b[77] ^= 1; return os.WriteFile(path, b, 0o600) },
		"cut short":     func() error { return os.Truncate(path, 100) },
		"emptied":       func() error { return os.Truncate(path, 0) },
		"longer":        func() error { return os.Truncate(path, size+1) },
	} {
		w.keep(1)
		if !w.get(1) {
			t.Fatalf("%s: it was not kept", name)
		}
		before := w.Stats().Damaged
		if err := damage(); err != nil {
			t.Fatal(err)
		}
		if w.get(1) || w.Stats().Damaged != before+1 {
			t.Errorf("%s: not noticed", name)
		}
		if _, err := os.Stat(path); !os.IsNotExist(err) {
			t.Errorf("%s: the file is still there", name)
		}
	}
}

// Deleted while it runs, it goes on.
func TestMayBeDeleted(t *testing.T) {
	w := newWorld(t, 1<<20)
	for range 3 {
		for i := range 30 {
			w.keep(i)
		}
		if err := os.RemoveAll(w.dir); err != nil {
			t.Fatal(err)
		}
		if w.get(29) {
			t.Fatal("read what was deleted")
		}
	}
	w.keep(1)
	if !w.get(1) || w.Stats().Damaged != 0 {
		t.Fatalf("%+v", w.Stats())
	}
}

func TestForget(t *testing.T) {
	w := newWorld(t, 1<<20)
	w.keep(1, 2, 4)
	w.Asked(key(7), data(7))
	w.now.Add(20)
	w.Asked(key(7), data(7)) // on its way
	w.Forget(key(1).Folder)
	w.settle()
	if w.get(1) || w.get(4) || w.get(7) || !w.get(2) {
		t.Fatal("not the folder alone was forgotten")
	}
	w.Close()
	w.Forget("f2") // harmless
}

// The cache leaves room to others, and gives up what it has when somebody needs it.
func TestGivesRoom(t *testing.T) {
	w := newWorld(t, 1<<30)
	w.free.Store(2 << 20)
	for i := range 40 {
		w.keep(i)
	}
	if _, b := w.files(); b > 1<<19+1<<18 || b < 1<<18 {
		t.Fatalf("%d bytes on a disk with 2 MiB free", b)
	}
	w.free.Store(0)
	w.keep(50)
	if _, b := w.files(); b > 1<<18 {
		t.Fatalf("%d bytes on a full disk", b)
	}
	w.free.Store(1 << 30)
	for i := range 20 {
		w.keep(i)
	}
	// What is removed is free then.
	before := w.Stats().Bytes
	w.opt.Free = func() (uint64, error) { return uint64(before - w.used.Load()), nil }
	w.MakeRoom(size)
	n, _ := w.files()
	if n == 0 || n > 19 {
		t.Fatalf("%d files are left after making room for one", n)
	}
	w.MakeRoom(1 << 40)
	if n, _ := w.files(); n != 0 {
		t.Fatalf("%d files are left", n)
	}
}

// A write that fails gives up a part, and is no error to anybody.
func TestFailedWrite(t *testing.T) {
	w := newWorld(t, 1<<20)
	for i := range 10 {
		w.keep(i)
	}
	if err := os.Mkdir(filepath.Join(w.dir, "new"), 0o700); err != nil { // nothing can be written there
		t.Fatal(err)
	}
	w.keep(11)
	if n, _ := w.files(); n == 0 || n > 5 {
		t.Fatalf("%d files are left of 10", n)
	}
	w.keep(12)
	if !w.get(12) {
		t.Fatal("it does not go on")
	}
}
