package connect

import (
	"context"
	"net"

	"golang.org/x/sys/unix"
)

// unpaced gives a connection within this machine the plainest congestion control, which every
// kernel has. There is no network to spare, and one that paces, as BBR does, sets a timer for each packet.
func unpaced(ctx context.Context, c net.Conn) context.Context {
	tcp, ok := c.(*net.TCPConn)
	if from, _ := c.RemoteAddr().(*net.TCPAddr); !ok || from == nil || !from.IP.IsLoopback() {
		return ctx
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") // else it stays as it is
		})
	}
	return ctx
}
