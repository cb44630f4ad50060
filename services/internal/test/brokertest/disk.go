package brokertest

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

// Corrupt changes a byte at every place where the disk's log holds a text.
func Corrupt(t *testing.T, disk vfs.FS, text string) {
	t.Helper()
	dir := path.Join(nodetest.DataDir(disk), "wal")
	names, err := disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range names {
		name = path.Join(dir, name)
		data, err := vfs.ReadFile(disk, name, 64<<20)
		if err != nil {
			t.Fatal(err)
		}
		for at := bytes.Index(data, []byte(text)); at >= 0; at = bytes.Index(data, []byte(text)) {
			f, err := disk.Open(name)
			if err != nil {
				t.Fatal(err)
			}
			data[at]++
			if _, err := f.WriteAt(data[at:at+1], int64(at)); err != nil {
				t.Fatal(err)
			}
			_ = f.Sync()
			_ = f.Close()
			found++
		}
	}
	if found == 0 {
		t.Fatalf("the log does not hold %q", text)
	}
}

// CorruptRunning is [Corrupt] for a broker that may be running. It empties the log's cache, which would hide the corruption.
func CorruptRunning(t *testing.T, n *nodetest.Node, text string) {
	t.Helper()
	Corrupt(t, n.Disk, text)
	if b := n.Live(); b != nil {
		b.Log().ShrinkCache(0)
	}
}

// FlipFact flips a bit in the last but two of the frames or groups of a node's log, or in
// its checkpoint.
func FlipFact(t *testing.T, disk vfs.FS, kind wal.FactKind, at int64) {
	t.Helper()
	var all []wal.Fact
	err := wal.Inspect(disk, nodetest.DataDir(disk), func(f wal.Fact) bool {
		if f.Kind == kind {
			all = append(all, f)
		}
		return true
	})
	if err != nil || len(all) == 0 {
		t.Fatalf("found %d of %s: %v", len(all), kind, err)
	}
	fact := all[max(0, len(all)-3)]
	f, err := disk.Open(path.Join(nodetest.DataDir(disk), fact.File))
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	_, err = f.ReadAt(b, fact.Offset+at)
	b[0] ^= 2
	_, written := f.WriteAt(b, fact.Offset+at)
	if err := errors.Join(err, written, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// ReadLocally makes a broker read its log of a shard, as a copy forward does.
func ReadLocally(b *broker.Broker, id meta.ShardID) {
	b.Log().ShrinkCache(0)
	for lsn := meta.LSN(1); lsn < 20; lsn++ {
		_, _ = b.Log().Read(b.Number(id), lsn, 1) // the broker hears of errors
	}
}

// files lists all files of a disk in memory.
func files(t *testing.T, disk vfs.FS) (all []string) {
	t.Helper()
	for dirs := []string{"/"}; len(dirs) > 0; dirs = dirs[1:] {
		names, err := disk.List(dirs[0])
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			name = path.Join(dirs[0], name)
			if info, err := disk.Stat(name); err == nil && info.IsDir() {
				dirs = append(dirs, name)
			} else {
				all = append(all, name)
			}
		}
	}
	return all
}

// FilesHolding lists the files of a disk in memory that contain a text.
func FilesHolding(t *testing.T, disk vfs.FS, text string) []string {
	t.Helper()
	return slices.DeleteFunc(files(t, disk), func(name string) bool {
		data, err := vfs.ReadFile(disk, name, 64<<20)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A running broker renames files.
			t.Fatal(err)
		}
		return !bytes.Contains(data, []byte(text))
	})
}
