//go:build unix

package link

import (
	"net"
	"syscall"
)

// unblocked returns a function that writes as many bytes as the connection takes without
// waiting; nil where there is no such thing. Errors are left for the next ordinary write.
func unblocked(conn net.Conn) func([]byte) int {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	var bytes []byte
	var n int
	write := func(fd uintptr) { n, _ = syscall.Write(int(fd), bytes) }
	return func(b []byte) int {
		bytes, n = b, 0
		_ = raw.Control(write)
		bytes = nil
		return max(n, 0)
	}
}
