package kafka

import (
	"cmp"
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// maxVectors is the most parts that one call of writev takes.
const maxVectors = 1024

// send is [sendInSteps] that gives a plain socket as much as it takes in each system call. Unlike
// [net.Buffers], it reports the progress of a slow client. It changes parts.
func send(socket net.Conn, parts [][]byte, scratch []byte, advance func()) error {
	tcp, ok := socket.(*net.TCPConn)
	if !ok || len(parts) == 1 {
		return sendInSteps(socket, parts, scratch, advance)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var failure error
	accepted := 0
	err = raw.Write(func(fd uintptr) (done bool) {
		for len(parts) > 0 {
			n, err := unix.Writev(int(fd), parts[:min(len(parts), maxVectors)])
			switch {
			case errors.Is(err, unix.EINTR):
				continue
			case errors.Is(err, unix.EAGAIN):
				return false
			case err != nil:
				failure = os.NewSyscallError("writev", err)
				return true
			}
			if accepted += n; accepted >= transferStep {
				accepted = 0
				advance()
			}
			for ; len(parts) > 0 && n >= len(parts[0]); parts = parts[1:] {
				n -= len(parts[0])
			}
			if n > 0 {
				parts[0] = parts[0][n:]
			}
		}
		return true
	})
	return cmp.Or(err, failure)
}
