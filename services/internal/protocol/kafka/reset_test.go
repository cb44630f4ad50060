package kafka

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestARefusedConnectionIsReset(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer func() { _ = l.Close() }()
	for _, c := range []struct{ member, secure bool }{{false, false}, {false, true}, {true, false}} {
		s := New(Options{MaxConnections: func() int { return 0 }, Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry()})
		s.setOpen(c.member)
		client, err := net.Dial("tcp", l.Addr().String())
		check(err)
		socket, err := l.Accept()
		check(err)
		if c.secure {
			socket = tls.Server(socket, &tls.Config{})
		}
		if s.admit(t.Context(), socket) != nil {
			t.Fatalf("%+v: the connection was admitted", c)
		}
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%+v: read error = %v, want a reset", c, err)
		}
		check(client.Close())
	}
}
