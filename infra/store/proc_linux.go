package store

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// procAttr gives the server a process group of its own, so that Ctrl-C in a
// terminal reaches only the caller, which then stops the server in order. Unless
// it is to outlive the caller, the kernel kills it when the thread that started
// it ends: that thread is locked to the goroutine that waits for the server.
func procAttr(detached bool) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setsid: true}
	if !detached {
		attr.Pdeathsig = syscall.SIGKILL
	}
	return attr
}

// awaitStop waits until all threads of a child have stopped, or it has exited. One thread receives SIGSTOP,
// and the others keep serving until that thread is scheduled.
func awaitStop(pid int) {
	for {
		err := unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}
