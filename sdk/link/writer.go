package link

import (
	"bytes"
	"crypto/tls"
	"net"
)

// WriterMemory is the memory that a [Writer] needs to send 64 KiB over TLS with one system call.
const WriterMemory = recordSize + 72<<10

// Writer writes lists of buffers to a connection that is not a link. If that is TLS over a
// [Socket], short buffers share a TLS record, and many records share a system call.
type Writer struct {
	conn   net.Conn
	secure *secureConn // nil unless conn is TLS over a Socket
	out    *bytes.Buffer
}

// NewWriter returns a writer for one goroutine. Over TLS it uses memory, which should have
// [WriterMemory] bytes. The connection keeps no part of it between two writes.
func NewWriter(conn net.Conn, memory []byte) Writer {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return Writer{conn: conn}
	}
	s, ok := secure.NetConn().(*socket)
	if !ok {
		return Writer{conn: conn}
	}
	split := min(recordSize, len(memory))
	return Writer{
		secure: &secureConn{Conn: secure, socket: s, record: memory[:0:split]},
		out:    bytes.NewBuffer(memory[split:split]),
	}
}

// WriteBuffers writes all buffers, and may change the list. After an error, close the connection.
func (w Writer) WriteBuffers(buffers net.Buffers) error {
	if w.secure == nil {
		return writeBuffers(w.conn, &buffers)
	}
	w.secure.socket.borrow(w.out)
	err := writeBuffers(w.secure, &buffers)
	if err != nil {
		w.secure.socket.borrow(nil)
	}
	return err
}

// borrow is [socket.collect] into a buffer of the caller. With nil, it discards what was collected.
func (s *socket) borrow(out *bytes.Buffer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out, s.borrowed = out, out != nil
}
