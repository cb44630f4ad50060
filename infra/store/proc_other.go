//go:build !linux

package store

import "syscall"

// procAttr gives the server a session of its own. Elsewhere than on Linux
// it outlives a caller that is killed.
func procAttr(bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// awaitStop does nothing, because it needs a feature of Linux.
func awaitStop(int) {}
