package loopback

import (
	"fmt"
	"net"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// Hold returns a free port of 127.0.0.1, as HOST:PORT, that the kernel gives to nobody
// who asks for any port as long as this process lives. Elsewhere than on Linux the port
// is only free at this moment.
func Hold() (address string, err error) {
	// The socket is bound and never listens. It allows others to be bound to its port,
	// as Go's listeners do; the kernel still takes the port for used when it chooses one.
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		return "", fmt.Errorf("hold a port: %w", err)
	}
	unix.CloseOnExec(fd)
	if err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err == nil {
		err = unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	}
	var bound unix.Sockaddr
	if err == nil {
		bound, err = unix.Getsockname(fd)
	}
	if err != nil || runtime.GOOS != "linux" { // others let nobody listen beside it
		unix.Close(fd)
	}
	if err != nil {
		return "", fmt.Errorf("hold a port: %w", err)
	}
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(bound.(*unix.SockaddrInet4).Port)), nil
}
