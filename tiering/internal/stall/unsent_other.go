//go:build !linux && !darwin

package stall

import "syscall"

// LimitUnsent is a Control function for a dialer. This system has no limit on the unsent bytes of a socket.
func LimitUnsent(_, _ string, _ syscall.RawConn) error { return nil }
