package node

import (
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// withIPv6Loopback returns l, and for 127.0.0.1 also a listener on the same port of ::1 if that is
// available. The name localhost often has both addresses, and kcat exits if the first that it
// tries refuses the connection.
func withIPv6Loopback(o Options, l net.Listener) []net.Listener {
	if a, ok := l.Addr().(*net.TCPAddr); ok && a.IP.Equal(net.IPv4(127, 0, 0, 1)) {
		if second, err := o.Listen("tcp6", net.JoinHostPort("::1", strconv.Itoa(a.Port))); err == nil {
			return []net.Listener{l, second}
		}
	}
	return []net.Listener{l}
}

// kafkaListener accepts the connections of several sockets. Until serving is set it resets each,
// so that clients do not wait for a broker that is starting.
type kafkaListener struct {
	serving atomic.Bool

	sockets   []net.Listener
	accepting sync.WaitGroup
	results   chan acceptResult
	closed    chan struct{}
	closing   sync.Once
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func newKafkaListener(sockets []net.Listener) *kafkaListener {
	l := &kafkaListener{sockets: sockets, results: make(chan acceptResult), closed: make(chan struct{})}
	for _, socket := range sockets {
		l.accepting.Go(func() { l.acceptFrom(socket) })
	}
	return l
}

func (l *kafkaListener) acceptFrom(socket net.Listener) {
	for {
		conn, err := socket.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if l.serving.Load() {
			select {
			case l.results <- acceptResult{conn, err}:
				continue
			case <-l.closed:
			}
		}
		if err == nil {
			kafka.ResetOnClose(conn)
			_ = conn.Close()
		} else { // The process may have run out of file descriptors.
			time.Sleep(50 * time.Millisecond)
		}
	}
}

func (l *kafkaListener) Accept() (net.Conn, error) {
	select {
	case r := <-l.results:
		return r.conn, r.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Addr returns the address of the first socket.
func (l *kafkaListener) Addr() net.Addr { return l.sockets[0].Addr() }

// Close may be called more than once.
func (l *kafkaListener) Close() (err error) {
	l.closing.Do(func() {
		close(l.closed)
		for _, socket := range l.sockets {
			err = errors.Join(err, socket.Close())
		}
		l.accepting.Wait()
	})
	return err
}
