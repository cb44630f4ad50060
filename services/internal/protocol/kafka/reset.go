package kafka

import "net"

// ResetOnClose makes the closing of a TCP connection send a reset. A broker that cannot serve for
// the moment must close connections that way. franz-go takes an orderly close before the first
// response for a mistake in its TLS or SASL settings, and fails the request and unsent records.
// After a reset it tries again, also with other brokers.
func ResetOnClose(socket net.Conn) {
	for {
		switch s := socket.(type) {
		case *net.TCPConn:
			_ = s.SetLinger(0) // It fails only if the socket is closed.
			return
		case interface{ NetConn() net.Conn }:
			socket = s.NetConn()
		default:
			return
		}
	}
}
