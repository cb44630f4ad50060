package dir

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// writeBehind waits until the disk has taken the n bytes before the last n of a file of some
// size, and starts it on the last ones. Nothing is durable by that.
func writeBehind(f *os.File, size, n int64) error {
	err := control(f, func(fd int) error {
		if size >= 2*n {
			if err := unix.SyncFileRange(fd, size-2*n, n, unix.SYNC_FILE_RANGE_WAIT_BEFORE); err != nil {
				return err // which a later fsync would not report again
			}
		}
		return unix.SyncFileRange(fd, size-n, n, unix.SYNC_FILE_RANGE_WRITE)
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// uncache advises the system that a file will not be read soon.
func uncache(f *os.File) {
	_ = control(f, func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) }) // it is only advice
}
