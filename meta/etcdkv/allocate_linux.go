package etcdkv

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// allocate gives a file the blocks for its first bytes. It changes no content, and changes the size only if extend is set.
func allocate(f *os.File, bytes int64, extend bool) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
		return err
	}
	// XFS wants free space even for blocks that the file has. The count of blocks includes some metadata.
	mode, from := uint32(unix.FALLOC_FL_KEEP_SIZE), max(0, stat.Blocks*512-64<<10)
	if extend {
		mode, from = 0, min(from, stat.Size)
	} else if stat.Blocks*512 >= bytes {
		return nil
	}
	for {
		if err := unix.Fallocate(int(f.Fd()), mode, from, bytes-from); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// sparse reports whether a file lacks most of its blocks.
func sparse(path string) bool {
	var stat unix.Stat_t
	return unix.Stat(path, &stat) == nil && stat.Blocks*512 < stat.Size/2
}

// freeSpace returns the bytes that are available on the file system of a directory.
func freeSpace(dir string) (int64, error) {
	var stat unix.Statfs_t
	err := unix.Statfs(dir, &stat)
	if err == nil && stat.Blocks == 0 { // The file system does not know its size.
		err = errors.ErrUnsupported
	}
	return int64(stat.Bavail * uint64(stat.Frsize)), err
}
