package brokertest

import (
	"bytes"
	"errors"
	"path"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/wal"
	"github.com/varve-io/varve/wal/vfs"
)

// Corrupt changes a byte at every place where the disk's log holds a text.
func Corrupt(t *testing.T, disk vfs.FS, text string) {
	t.Helper()
	names, err := disk.List("data/varve/wal")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range names {
		name = "data/varve/wal/" + name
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

// FlipFact flips a bit in the last but two of the frames or groups of a node's log, or in
// its checkpoint.
func FlipFact(t *testing.T, n *servicetest.Node, kind wal.FactKind, at int64) {
	t.Helper()
	var all []wal.Fact
	err := wal.Inspect(n.FS, n.Dir, func(f wal.Fact) bool {
		if f.Kind == kind {
			all = append(all, f)
		}
		return true
	})
	if err != nil || len(all) == 0 {
		t.Fatalf("found %d of %s: %v", len(all), kind, err)
	}
	fact := all[max(0, len(all)-3)]
	f, err := n.FS.Open(path.Join(n.Dir, fact.File))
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
func ReadLocally(n *servicetest.Node, id meta.ShardID) {
	for lsn := meta.LSN(1); lsn < 20; lsn++ {
		_, _ = n.Broker.Log().Read(n.Broker.Number(id), lsn, 1) // the broker hears of errors
	}
}

// FilesHolding lists the files of a node's data directory that contain a text.
func FilesHolding(t *testing.T, n *servicetest.Node, text string) (found []string) {
	t.Helper()
	for dirs := []string{n.Dir}; len(dirs) > 0; dirs = dirs[1:] {
		names, err := n.FS.List(dirs[0])
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			name = path.Join(dirs[0], name)
			if info, err := n.FS.Stat(name); err == nil && info.IsDir() {
				dirs = append(dirs, name)
			} else if b, err := vfs.ReadFile(n.FS, name, 64<<20); err == nil && bytes.Contains(b, []byte(text)) {
				found = append(found, name)
			}
		}
	}
	return found
}
