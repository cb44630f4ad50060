//go:build !linux

package connect

import (
	"context"
	"net"
)

// unpaced leaves a connection's congestion control as it is.
func unpaced(ctx context.Context, _ net.Conn) context.Context { return ctx }
