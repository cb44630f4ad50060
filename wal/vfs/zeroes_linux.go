package vfs

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// directAlignment is what direct I/O requires of offsets, lengths and addresses on common disks.
	directAlignment = 4 << 10
	// directStep is the size of the buffer of zeroes, which one write repeats.
	directStep = 256 << 10
)

// directZeroes is never written, so it takes no memory.
var directZeroes [directStep + directAlignment]byte

// WriteZeroes implements [ZeroWriter] with O_DIRECT.
func (f osFile) WriteZeroes(from, to int64) error {
	if from%directAlignment != 0 || to%directAlignment != 0 {
		return errors.ErrUnsupported
	}
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	if err != nil {
		return errors.ErrUnsupported
	}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, flags|unix.O_DIRECT); err != nil {
		return errors.ErrUnsupported
	}
	failure := writeAll(f.File, alignedZeroes(to-from), from)
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, flags); err != nil {
		return &os.PathError{Op: "fcntl", Path: f.Name(), Err: err}
	}
	if errors.Is(failure, unix.EINVAL) { // The file system needs another alignment.
		return errors.ErrUnsupported
	}
	if failure != nil {
		return &os.PathError{Op: "write", Path: f.Name(), Err: failure}
	}
	return nil
}

// alignedZeroes returns buffers that have n zeroes together.
func alignedZeroes(n int64) (buffers [][]byte) {
	address := uintptr(unsafe.Pointer(&directZeroes[0]))
	aligned := directZeroes[directAlignment-address%directAlignment:]
	for ; n > 0; n -= directStep {
		buffers = append(buffers, aligned[:min(n, directStep)])
	}
	return buffers
}
