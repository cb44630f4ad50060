package middlebox

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Box passes connections on to a server. The zero value passes everything at once.
type Box struct {
	// Rate is the bytes per second of each direction of a connection; 0 means no limit.
	Rate atomic.Int64

	generation atomic.Int64
}

// Forget makes the present connections silent. Later ones work.
func (b *Box) Forget() { b.generation.Add(1) }

// Dial is the type of [net.Dialer.DialContext].
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Before returns a dial function whose connections pass the box.
func (b *Box) Before(dial Dial) Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		far, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		client, near := net.Pipe()
		generation := b.generation.Load()
		go b.pass(near, far, generation)
		go b.pass(far, near, generation)
		return client, nil
	}
}

func (b *Box) pass(from, to net.Conn, generation int64) {
	buffer := make([]byte, 4<<10)
	for {
		n, err := from.Read(buffer)
		if b.generation.Load() == generation {
			b.deliver(to, buffer[:n], err != nil)
		}
		if err != nil {
			_ = from.Close()
			return
		}
	}
}

func (b *Box) deliver(to net.Conn, data []byte, last bool) {
	if last {
		_ = to.Close()
		return
	}
	if rate := b.Rate.Load(); rate > 0 {
		time.Sleep(time.Duration(len(data)) * time.Second / time.Duration(rate))
	}
	_, _ = to.Write(data) // The other direction notices a closed connection.
}

// Listener is a [net.Listener] in memory.
type Listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Listen returns a listener that only its own Dial reaches.
func Listen() *Listener { return &Listener{conns: make(chan net.Conn), closed: make(chan struct{})} }

// Dial connects to the listener, whatever the address is.
func (l *Listener) Dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements [net.Listener].
func (l *Listener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
