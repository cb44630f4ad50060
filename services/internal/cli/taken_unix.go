//go:build unix

package cli

import (
	"os"

	"golang.org/x/sys/unix"
)

// pipeState returns how many bytes wait in a pipe, as far as the system tells, and whether its reader has closed it.
func pipeState(pipe *os.File) (unread int64, closed bool) {
	conn, err := pipe.SyscallConn()
	if err != nil {
		return 0, true
	}
	err = conn.Control(func(fd uintptr) {
		unread = unreadBytes(int(fd))
		polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		_, _ = unix.Poll(polled, 0) // After an interruption, the next look tells.
		closed = polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
	})
	return unread, closed || err != nil
}
