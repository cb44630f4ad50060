package cluster

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// pair is a connection from broker 0 to broker 1, both ends.
func pair(t *testing.T, n *Network) (caller, callee net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	front, err := n.Front(1, l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if caller, err = net.Dial("tcp", front); err == nil {
		callee, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return caller, callee
}

func send(t *testing.T, c net.Conn, s string) {
	t.Helper()
	if _, err := io.WriteString(c, s); err != nil {
		t.Fatal(err)
	}
}

func receive(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("received %q, %v, want %q", got, err, want)
	}
}

// A cut holds up one direction, and what was sent into it arrives when it heals.
func TestNetworkCutsOneWay(t *testing.T) {
	n := NewNetwork(func(net.Conn) int { return 0 })
	defer n.Close()
	caller, callee := pair(t, n)
	send(t, caller, "hello")
	receive(t, callee, "hello")
	for _, c := range []struct {
		from, to int
		cut, not [2]net.Conn // sender, receiver
	}{
		{0, 1, [2]net.Conn{caller, callee}, [2]net.Conn{callee, caller}},
		{1, 0, [2]net.Conn{callee, caller}, [2]net.Conn{caller, callee}},
	} {
		n.Cut(c.from, c.to)
		send(t, c.cut[0], "late")
		send(t, c.not[0], "soon")
		receive(t, c.not[1], "soon")
		_ = c.cut[1].SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		if _, err := c.cut[1].Read(make([]byte, 4)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("went through a cut from %d to %d: %v", c.from, c.to, err)
		}
		_ = c.cut[1].SetReadDeadline(time.Time{})
		n.Heal()
		receive(t, c.cut[1], "late")
	}
	callee.Close()
	if _, err := caller.Read(make([]byte, 1)); err == nil {
		t.Error("the caller does not hear that the other hung up")
	}
}
