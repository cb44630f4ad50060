package loopback

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// A server may come and go on a held port; when it is away connections are refused, and
// the port counts as used all the while.
func TestHold(t *testing.T) {
	address, err := Hold()
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if c, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("%v, %v: somebody is there", c, err)
		}
		if err := bind(t, address); runtime.GOOS == "linux" && !errors.Is(err, unix.EADDRINUSE) {
			t.Fatalf("%v: the port is free for others", err)
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		l.Close()
	}
}

// bind takes a port as one does who wants it for himself.
func bind(t *testing.T, address string) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	return unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: n})
}

// In a bubble time passes only while nobody has anything to do: what waits for half an
// hour takes just that, and no time.
func TestNetworkInABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &Network{}
		client := http.Client{Transport: &http.Transport{DialContext: network.Dial}}
		defer client.CloseIdleConnections()
		if _, err := client.Get("http://x/"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("nobody listens: %v", err)
		}
		for range 2 { // and comes back
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				time.Sleep(30 * time.Minute)
				_, _ = io.WriteString(w, "late")
			})}
			served := make(chan error)
			l := network.Listen()
			go func() { served <- server.Serve(l) }()
			begin := time.Now()
			r, err := client.Get("http://x/")
			if err != nil {
				t.Fatal(err)
			}
			b, err := io.ReadAll(r.Body)
			r.Body.Close()
			if took := time.Since(begin); string(b) != "late" || err != nil || took != 30*time.Minute {
				t.Fatalf("%q, %v, after %v", b, err, took)
			}
			server.Close()
			<-served
			if _, err := client.Get("http://x/"); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("it has stopped: %v", err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		network.Listen() // and takes nobody
		if _, err := network.Dial(ctx, "", ""); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("nobody accepts: %v", err)
		}
	})
}
