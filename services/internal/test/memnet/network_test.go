package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

const address = "127.0.1.2:80"

var clientHost, serverHost = netip.MustParseAddr("127.0.1.1"), netip.MustParseAddr("127.0.1.2")

func connect(n *Network) (client, server net.Conn, err error) {
	l, err := n.Listen("tcp", address)
	if err != nil {
		return nil, nil, err
	}
	if client, err = n.Dial(context.Background(), clientHost, address); err != nil {
		return nil, nil, err
	}
	server, err = l.Accept()
	return client, server, err
}

func TestConnConformance(t *testing.T) {
	nettest.TestConn(t, func() (client, server net.Conn, stop func(), err error) {
		n := New(4096)
		client, server, err = connect(n)
		return client, server, func() { n.Reset(clientHost); n.Reset(serverHost) }, err
	})
}

func TestCutDelaysAndResetCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(4096)
		client, server, err := connect(n)
		if err != nil {
			t.Fatal(err)
		}
		heal := n.Cut(serverHost, clientHost)
		_, _ = server.Write([]byte("late"))
		n.Reset(serverHost)
		_ = client.SetDeadline(time.Now().Add(time.Hour))
		if got, err := io.ReadAll(client); len(got) > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read over a cut link = %q, %v; want a timeout", got, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := n.Dial(ctx, clientHost, address); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("dial over a cut link = %v, want a timeout", err)
		}
		heal()
		_ = client.SetDeadline(time.Time{})
		if got, err := io.ReadAll(client); string(got) != "late" || err != nil {
			t.Fatalf(`read after the link healed = %q, %v; want "late"`, got, err)
		}
		if _, err := n.Dial(t.Context(), clientHost, address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial after a reset = %v, want it refused", err)
		}
	})
}

func TestDelayedBytesArriveInOrderBeforeTheClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, began := New(4096), time.Now()
		client, server, err := connect(n)
		if err != nil {
			t.Fatal(err)
		}
		n.SetDelay(time.Second)
		_, _ = server.Write([]byte("slow "))
		n.SetDelay(0)
		_, _ = server.Write([]byte("fast"))
		_ = server.Close()
		if got, err := io.ReadAll(client); string(got) != "slow fast" || err != nil || time.Since(began) != time.Second {
			t.Errorf("read = %q, %v after %v of simulated time; want both writes after 1s", got, err, time.Since(began))
		}
	})
}
