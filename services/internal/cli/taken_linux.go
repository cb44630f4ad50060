package cli

import "golang.org/x/sys/unix"

func unreadBytes(pipe int) int64 {
	n, _ := unix.IoctlGetUint32(pipe, unix.TIOCINQ) // It does not fail for a pipe.
	return int64(n)
}
