package loopback

import (
	"context"
	"net"
	"sync"
	"syscall"
)

// Network is one address in memory. The zero value is one where nobody listens.
type Network struct {
	mu       sync.Mutex
	listener *listener // nil while nobody listens
}

// Listen makes a listener, in place of the one before. Closing it refuses new
// connections and leaves the others alone.
func (n *Network) Listen() net.Listener {
	l := &listener{n: n, conns: make(chan net.Conn), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listener = l
	return l
}

// Dial connects to the listener, whatever the address. Where nobody listens the
// connection is refused, with the error that a real network gives.
func (n *Network) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: "memory", Addr: address{}, Err: syscall.ECONNREFUSED}
	n.mu.Lock()
	l := n.listener
	n.mu.Unlock()
	if l == nil {
		return nil, refused
	}
	ours, theirs := net.Pipe()
	select {
	case l.conns <- theirs:
		return ours, nil
	case <-l.closed:
		return nil, refused
	case <-ctx.Done():
		return nil, &net.OpError{Op: "dial", Net: "memory", Addr: address{}, Err: context.Cause(ctx)}
	}
}

type listener struct {
	n      *Network
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

// Accept is net.Listener's.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close is net.Listener's.
func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr is net.Listener's.
func (l *listener) Addr() net.Addr { return address{} }

type address struct{}

func (address) Network() string { return "memory" }
func (address) String() string  { return "localhost:1" } // which no proxy is asked for
