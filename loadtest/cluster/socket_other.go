//go:build !linux

package cluster

import "net"

func lookUpSocket(_, _ *net.TCPAddr) string { return "" }
