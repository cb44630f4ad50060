package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection. The network's mutex guards its fields.
type conn struct {
	network *Network
	address netip.AddrPort
	peer    *conn
	dialed  bool // This end has opened the connection.

	received         bytes.Buffer
	inTransit        int // The bytes at the end of received that have not arrived yet.
	closed           bool
	writing          bool // A Write has sent only a part of its bytes.
	readers, writers waiters
}

// waiters are the goroutines that are blocked in one direction of a connection.
type waiters struct {
	sync.Cond
	deadline time.Time
}

func (w *waiters) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

func (n *Network) newConn(address netip.AddrPort) *conn {
	c := &conn{network: n, address: address}
	c.readers.L, c.writers.L = &n.mu, &n.mu
	n.conns[c] = struct{}{}
	return c
}

// wait returns after a signal, or at the deadline.
func (c *conn) wait(w *waiters) {
	if !w.deadline.IsZero() {
		defer time.AfterFunc(time.Until(w.deadline), func() { c.network.wake(&w.Cond) }).Stop()
	}
	w.Wait()
}

func (c *conn) outgoing() link { return link{c.address.Addr(), c.peer.address.Addr()} }

// delay returns how long the bytes that this end writes take to arrive.
func (c *conn) delay() time.Duration { return c.network.delay + c.network.slow[c.outgoing()] }

// cutOff reports whether the link from the peer to this end is cut.
func (c *conn) cutOff() bool {
	return c.network.cuts[link{c.peer.address.Addr(), c.address.Addr()}] > 0
}

func (c *conn) Read(p []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, opError("read", c.peer.address, net.ErrClosed)
		case c.readers.expired():
			return 0, opError("read", c.peer.address, os.ErrDeadlineExceeded)
		case c.cutOff():
		case c.received.Len() > c.inTransit || len(p) == 0:
			c.peer.writers.Broadcast()
			return c.received.Read(p[:min(len(p), c.received.Len()-c.inTransit)])
		case c.peer.closed && c.inTransit == 0:
			return 0, io.EOF
		}
		c.wait(&c.readers)
	}
}

func (c *conn) Write(p []byte) (sent int, err error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for c.writing {
		c.writers.Wait()
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.writers.Broadcast()
	}()
	for {
		switch {
		case c.closed:
			return sent, opError("write", c.peer.address, net.ErrClosed)
		case c.writers.expired():
			return sent, opError("write", c.peer.address, os.ErrDeadlineExceeded)
		case c.peer.closed && !c.cutOff():
			return sent, opError("write", c.peer.address, syscall.EPIPE)
		}
		part := p[sent:]
		// A cut or slow link takes any number of bytes. HTTP/2 writes under a mutex, and a goroutine that
		// waits for a mutex stops the clock of a synctest bubble.
		if !c.peer.cutOff() && c.delay() == 0 && c.peer.inTransit == 0 {
			part = part[:min(len(part), max(0, c.network.buffer-c.peer.received.Len()))]
		}
		c.peer.received.Write(part)
		c.peer.deliver(len(part))
		sent += len(part)
		if sent == len(p) {
			return sent, nil
		}
		c.wait(&c.writers)
	}
}

// deliver lets readers have n more bytes after the network's delay.
func (c *conn) deliver(n int) {
	if c.peer.delay() == 0 {
		c.readers.Broadcast()
		return
	}
	c.inTransit += n
	time.AfterFunc(c.peer.delay(), func() {
		c.network.mu.Lock()
		defer c.network.mu.Unlock()
		c.inTransit -= n
		c.readers.Broadcast()
	})
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	c.closed, c.received = true, bytes.Buffer{}
	delete(c.network.conns, c)
	c.wakeAll()
	c.peer.wakeAll()
}

func (c *conn) wakeAll() {
	c.readers.Broadcast()
	c.writers.Broadcast()
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.address) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.readers, &c.writers) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.readers) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writers) }

func (c *conn) setDeadline(t time.Time, directions ...*waiters) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for _, w := range directions {
		w.deadline = t
		w.Broadcast()
	}
	return nil
}
