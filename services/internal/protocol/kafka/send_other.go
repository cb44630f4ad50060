//go:build !linux

package kafka

import "net"

func send(socket net.Conn, parts [][]byte, scratch []byte, advance func()) error {
	return sendInSteps(socket, parts, scratch, advance)
}
