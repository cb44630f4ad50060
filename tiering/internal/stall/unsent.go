//go:build linux || darwin

package stall

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// LimitUnsent is a Control function for a dialer. It keeps the kernel from queueing megabytes that it cannot send
// yet, which would hide the progress of a slow upload and delay pings. It does not limit the bytes in flight.
func LimitUnsent(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 2*step) // The connection works without it.
	})
}
