package etcdkv

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/varve-io/varve/meta"
)

// writeAgain puts on the disk what may only be in the kernel's memory. A failed fsync
// leaves what it did not write readable and marked as written: etcd, started anew, would
// believe it, tell the other members that it has it, and lose it with the power.
//
// That can be the end of the log, which is in its newest file, and the two pages that
// name the data file's root: etcd syncs each file before it begins the next, and the rest
// of the data before a root that leads there.
func writeAgain(dir string) error {
	logs, err := logFiles(filepath.Join(dir, "member", "wal"))
	if err != nil || len(logs) == 0 {
		return err
	}
	log, err := fileutil.TryLockFile(slices.Max(logs), os.O_RDWR, fileutil.PrivateFileMode)
	if errors.Is(err, fileutil.ErrLocked) {
		return meta.Errorf(meta.ErrUnavailable, "the catalog in %s is in use by another process", dir)
	}
	if err != nil {
		return err
	}
	defer log.Close() // lets the lock go too, which keeps others from both files
	if err := copyOver(log.File, math.MaxInt64); err != nil {
		return err
	}
	data, err := os.OpenFile(filepath.Join(dir, "member", "snap", "db"), os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(copyOver(data, rootPages), data.Close())
}

// rootPages holds both roots, whatever the size of a page.
const rootPages = 128 << 10

// copyOver writes a file's first bytes over themselves.
func copyOver(f *os.File, most int64) error {
	if _, err := io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(f, 0, most)); err != nil {
		return err
	}
	return f.Sync()
}
