//go:build unix

package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/varve-io/varve/sdk/link"
)

const (
	// handshakeRecord is the first byte of every TLS connection, and of no HTTP request.
	handshakeRecord = 0x16
	// maxUndecided bounds the connections that were accepted and not yet passed on.
	maxUndecided = 32
	// A connection that sends nothing is closed after silenceLimit, or after crowdedLimit if no
	// other can be accepted meanwhile.
	silenceLimit = 10 * time.Second
	crowdedLimit = 500 * time.Millisecond
)

// Plaintext says what a listener does with connections that do not begin with a TLS handshake.
type Plaintext int

const (
	// Drop lets their handshake fail.
	Drop Plaintext = iota
	// Explain passes them on, so that the server can refuse their requests with a clear error.
	// While many connections are silent it works as Drop does, so that they delay no one.
	Explain
	// Serve always passes them on.
	Serve
)

// Listen returns a listener that speaks TLS on the connections of l. It passes on plaintext
// connections unchanged; for that they must implement [syscall.Conn], and any other must speak
// TLS. The caller closes the result, which closes l.
func Listen(l net.Listener, config *tls.Config, plaintext Plaintext) net.Listener {
	if plaintext == Drop {
		return tlsListener{l, config}
	}
	m := &mixedListener{Listener: l, config: config, mode: plaintext, slots: make(chan struct{}, maxUndecided), ready: make(chan accepted)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.workers.Go(m.run)
	return m
}

type tlsListener struct {
	net.Listener
	config *tls.Config
}

func (l tlsListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(link.Socket(conn), l.config), nil
}

// mixedListener waits for the first byte of each connection on a goroutine of its own, so that a
// silent connection does not hold up the next.
type mixedListener struct {
	net.Listener
	config  *tls.Config
	mode    Plaintext
	slots   chan struct{} // one element for each undecided connection
	ready   chan accepted
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	workers sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

func (m *mixedListener) run() {
	for m.ctx.Err() == nil {
		conn, err := m.Listener.Accept()
		if err != nil {
			m.deliver(accepted{err: err}) // The caller of Accept decides when to try again.
			continue
		}
		if m.mode == Explain && len(m.slots) == maxUndecided {
			if !m.deliver(accepted{conn: tls.Server(link.Socket(conn), m.config)}) {
				_ = conn.Close() // Nothing was written to it.
			}
			continue
		}
		m.slots <- struct{}{} // Every worker ends when the listener is closed.
		m.workers.Go(func() {
			defer func() { <-m.slots }()
			stop := context.AfterFunc(m.ctx, func() { _ = conn.Close() })
			first, err := m.firstByte(conn)
			stop()
			next := conn
			if first == handshakeRecord {
				next = tls.Server(link.Socket(conn), m.config)
			}
			if err != nil || !m.deliver(accepted{conn: next}) {
				_ = conn.Close() // Nothing was written to it.
			}
		})
	}
}

func (m *mixedListener) deliver(a accepted) bool {
	select {
	case m.ready <- a:
		return true
	case <-m.ctx.Done():
		return false
	}
}

// firstByte returns the first byte of a connection without consuming it. Links need the
// connection itself, not a wrapper that replays the byte.
func (m *mixedListener) firstByte(conn net.Conn) (byte, error) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return handshakeRecord, nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, err
	}
	var first [1]byte
	for began := time.Now(); ; {
		_ = conn.SetReadDeadline(time.Now().Add(crowdedLimit)) // The read reports a closed connection.
		err := raw.Read(func(fd uintptr) bool {
			_, _, err := syscall.Recvfrom(int(fd), first[:], syscall.MSG_PEEK)
			return !errors.Is(err, syscall.EAGAIN) // The server's first read reports other errors.
		})
		if !errors.Is(err, os.ErrDeadlineExceeded) || m.mode == Serve && len(m.slots) == maxUndecided || time.Since(began) >= silenceLimit {
			return first[0], errors.Join(err, conn.SetReadDeadline(time.Time{}))
		}
	}
}

func (m *mixedListener) Accept() (net.Conn, error) {
	select {
	case a := <-m.ready:
		return a.conn, a.err
	case <-m.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (m *mixedListener) Close() error {
	m.cancel()
	err := m.Listener.Close()
	m.workers.Wait()
	return err
}
