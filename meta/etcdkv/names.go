package etcdkv

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/varve-io/varve/meta"
)

// syncNames makes the names of etcd's files durable: etcd syncs what it writes,
// but not the names of its first log file and of its data file, and a power cut
// right after would take the catalog with it. Its folders are synced,
// dir, and what lies above, since nobody else says that those were.
func syncNames(dir string, syncDir func(string) error) error {
	var err error
	for _, folder := range []string{"member/wal", "member/snap", "member", ""} { // any of them may be a symbolic link
		err = errors.Join(err, syncDir(filepath.Join(dir, folder)))
	}
	if err != nil {
		return meta.Errorf(meta.ErrUnavailable, "the names of its files could not be made durable: %w", err)
	}
	at, err := filepath.Abs(dir)
	for err == nil && at != filepath.Dir(at) {
		at = filepath.Dir(at)
		// A folder that is unreadable or on a read-only file system held its names before we came.
		if err = syncDir(at); errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
			return nil
		}
	}
	if err != nil {
		return meta.Errorf(meta.ErrUnavailable, "its name could not be made durable: %w", err)
	}
	return nil
}

// syncFolder makes the names in a folder durable.
func syncFolder(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
