//go:build !linux

package server

import "syscall"

// dieWithParent does nothing, because it needs a feature of Linux.
func dieWithParent(*syscall.SysProcAttr) {}
