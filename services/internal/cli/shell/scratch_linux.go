package shell

import (
	"os"

	"golang.org/x/sys/unix"
)

// scratchFile returns a file in memory, because a container may have no writable directory.
func scratchFile() (f *os.File, remove func(), err error) {
	fd, err := unix.MemfdCreate("record", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, nil, err
	}
	f = os.NewFile(uintptr(fd), "record")
	return f, func() { _ = f.Close() }, nil
}
