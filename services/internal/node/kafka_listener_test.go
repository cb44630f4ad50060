package node

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestTheKafkaListenerAcceptsOnEverySocketOnceItServes(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	sockets := make([]net.Listener, 2)
	for i := range sockets {
		var err error
		sockets[i], err = net.Listen("tcp", "127.0.0.1:0")
		check(err)
	}
	l := newKafkaListener(sockets)
	defer func() { _ = l.Close() }()
	dial := func(socket net.Listener) net.Conn {
		conn, err := net.Dial("tcp", socket.Addr().String())
		check(err)
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	for _, socket := range sockets {
		conn, err := net.Dial("tcp", socket.Addr().String())
		if err == nil { // The reset can arrive before Dial returns.
			_, err = conn.Read(make([]byte, 1))
			check(conn.Close())
		}
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("connection before the port serves: error = %v, want a reset", err)
		}
	}

	l.serving.Store(true)
	for _, socket := range sockets {
		client := dial(socket)
		conn, err := l.Accept()
		check(err)
		if got, want := conn.RemoteAddr().String(), client.LocalAddr().String(); got != want {
			t.Errorf("accepted a connection from %s, want %s", got, want)
		}
		check(conn.Close())
	}

	waiting := dial(sockets[1])
	check(l.Close())
	if _, err := waiting.Read(make([]byte, 1)); err == nil {
		t.Error("a connection that was not accepted is still open after Close")
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: error = %v, want net.ErrClosed", err)
	}
}
