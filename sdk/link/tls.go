package link

import (
	"bytes"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
)

const (
	// recordSize is the most plaintext that one TLS record holds.
	recordSize = 16 << 10
	// socketBuffer is the most that one system call reads or writes for a link over TLS.
	socketBuffer = 128 << 10
)

// Socket prepares a connection on which TLS may run. If the TLS connection becomes a link, the
// link reads and writes many TLS records with each system call. Otherwise the result behaves as
// conn does. Links work without it, at a higher cost.
func Socket(conn net.Conn) net.Conn { return &socket{Conn: conn} }

// socket lies between a TLS connection and the network.
type socket struct {
	net.Conn
	linked atomic.Bool // The socket carries a link over TLS.
	// The buffers are kept in pools, so that an idle link gives them up.
	inPool, outPool sync.Pool

	// These fields belong to the reader.
	in     *[socketBuffer]byte
	unread []byte
	busy   bool // The last read returned a record or more.

	mu       sync.Mutex    // It guards the fields below and is held while they are written to the network.
	out      *bytes.Buffer // While it is set, writes are collected in it.
	borrowed bool          // out belongs to a [Writer].
}

// NetConn returns the connection that was given to [Socket].
func (s *socket) NetConn() net.Conn { return s.Conn }

func (s *socket) buffer() *[socketBuffer]byte {
	if b, ok := s.inPool.Get().(*[socketBuffer]byte); ok {
		return b
	}
	return new([socketBuffer]byte)
}

// Read reads ahead while much data arrives.
func (s *socket) Read(p []byte) (int, error) {
	if len(s.unread) == 0 {
		if !s.busy {
			n, err := s.Conn.Read(p)
			s.busy = n >= recordSize/2 && s.linked.Load()
			return n, err
		}
		s.in = s.buffer()
		n, err := s.Conn.Read(s.in[:])
		if s.unread, s.busy = s.in[:n], n >= recordSize/2; n == 0 {
			return 0, err
		}
	}
	n := copy(p, s.unread)
	if s.unread = s.unread[n:]; len(s.unread) == 0 {
		s.inPool.Put(s.in)
		s.in, s.unread = nil, nil
	}
	return n, nil
}

func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == nil {
		return s.Conn.Write(p)
	}
	if s.out.Len()+len(p) > socketBuffer {
		if _, err := s.out.WriteTo(s.Conn); err != nil {
			return 0, err
		}
	}
	return s.out.Write(p)
}

// collect makes writes wait in the buffer until it is full or send is called.
func (s *socket) collect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == nil {
		if s.out, _ = s.outPool.Get().(*bytes.Buffer); s.out == nil {
			s.out = new(bytes.Buffer)
		}
	}
}

// send passes the collected bytes to write. If write takes them all, collecting ends.
func (s *socket) send(write func([]byte) (int, error)) (done bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, err := write(s.out.Bytes())
	if s.out.Next(n); s.out.Len() > 0 {
		return false, err
	}
	s.out.Reset()
	if !s.borrowed {
		s.outPool.Put(s.out)
	}
	s.out, s.borrowed = nil, false
	return true, err
}

// secureConn is the connection of a link over TLS. Only the link's current writer writes to it.
type secureConn struct {
	*tls.Conn
	socket    *socket
	record    []byte // joins short buffers, each of which would otherwise be a record
	encrypted int    // leading bytes of the next write that already wait in the socket
}

// adapt returns the connection to which a link writes, and the function for [Conn.writeNow].
func adapt(conn net.Conn) (net.Conn, func([]byte) int) {
	if s, ok := conn.(*socket); ok {
		conn = s.Conn
	}
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return conn, unblocked(conn)
	}
	s, ok := secure.NetConn().(*socket)
	if !ok {
		return conn, nil
	}
	s.linked.Store(true)
	c, now := &secureConn{Conn: secure, socket: s}, unblocked(s.Conn)
	if now == nil {
		return c, nil
	}
	write := func(b []byte) (int, error) { return now(b), nil }
	return c, func(b []byte) int {
		if c.encrypted > 0 || len(b) > recordSize {
			return 0
		}
		s.collect()
		if _, err := c.Write(b); err != nil {
			return 0 // The next ordinary write fails in the same way.
		}
		if done, _ := s.send(write); !done {
			c.encrypted = len(b) // The frame stays queued, so that the link's goroutine sends the rest.
			return 0
		}
		return len(b)
	}
}

// Close closes the connection without a TLS alert, for which it would wait if the other end has
// stopped reading.
func (c *secureConn) Close() error { return c.socket.Close() }

// writeBuffers writes and consumes the buffers.
func writeBuffers(conn net.Conn, buffers *net.Buffers) error {
	c, ok := conn.(*secureConn)
	if !ok {
		_, err := buffers.WriteTo(conn)
		return err
	}
	c.socket.collect()
	for _, b := range *buffers {
		skip := min(c.encrypted, len(b))
		c.encrypted -= skip
		if err := c.add(b[skip:]); err != nil {
			return err
		}
	}
	*buffers = nil
	if err := c.endRecord(); err != nil {
		return err
	}
	_, err := c.socket.send(c.socket.Conn.Write)
	return err
}

// add encrypts b. A long buffer is not copied first.
func (c *secureConn) add(b []byte) error {
	if len(c.record)+len(b) > recordSize {
		if err := c.endRecord(); err != nil {
			return err
		}
	}
	if len(b) > recordSize {
		_, err := c.Write(b)
		return err
	}
	c.record = append(c.record, b...)
	return nil
}

func (c *secureConn) endRecord() (err error) {
	if len(c.record) > 0 {
		_, err = c.Write(c.record)
		c.record = c.record[:0]
	}
	return err
}
