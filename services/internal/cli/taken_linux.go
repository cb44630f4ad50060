package cli

import "golang.org/x/sys/unix"

// pollPipe implements [pipePoller]. Linux reports no size for a pipe, and accepts an empty write to a closed one.
func (w *watchedOutput) pollPipe() (unread int64, closed bool) {
	conn, err := w.pipe.SyscallConn()
	if err != nil {
		return 0, true
	}
	err = conn.Control(func(fd uintptr) {
		n, _ := unix.IoctlGetUint32(int(fd), unix.TIOCINQ) // It does not fail for a pipe.
		unread = int64(n)
		polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		_, _ = unix.Poll(polled, 0) // After an interruption, the next look tells.
		closed = polled[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
	})
	return unread, closed || err != nil
}
