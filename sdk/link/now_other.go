//go:build !unix

package link

import "net"

// unblocked is nil: every write is left to the connection's goroutine.
func unblocked(net.Conn) func([]byte) int { return nil }
