package kafka

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"testing"

	"github.com/varve-io/varve/sdk/link"
)

func TestSendDeliversManyPartsThroughAFullSocket(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	var parts [][]byte
	for i := range 3001 { // The first and the last are empty.
		parts = append(parts, bytes.Repeat([]byte{byte(i)}, i%3*4099))
	}
	want, steps, sent := bytes.Join(parts, nil), 0, make(chan error, 1)
	go func() {
		socket, err := listener.Accept()
		if err == nil {
			err = errors.Join(socket.(*net.TCPConn).SetWriteBuffer(128<<10), send(socket, parts, nil, func() { steps++ }), socket.Close())
		}
		sent <- err
	}()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	got, err := io.ReadAll(client)
	if err = errors.Join(err, <-sent); err != nil || !bytes.Equal(got, want) || steps < 2 {
		t.Errorf("received %d bytes in %d steps, error %v; want the %d that were sent, in several steps", len(got), steps, err, len(want))
	}
}

// countedConn counts the writes to a connection.
type countedConn struct {
	net.Conn
	writes int
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.writes++
	return c.Conn.Write(p)
}

func TestSendOverTLSTakesOneWriteForEachStep(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	near, far := net.Pipe()
	defer func() { _ = far.Close() }()
	raw := &countedConn{Conn: near}
	server := tls.Server(link.Socket(raw), certified.TLS)
	var parts [][]byte
	for i := range 301 {
		parts = append(parts, bytes.Repeat([]byte{byte(i)}, []int{0, 61, 5000, 61, 100_000}[i%5]))
	}
	want, steps, sent := bytes.Join(parts, nil), 0, make(chan error, 1)
	scratch := make([]byte, scratchSize(server, parts))
	go func() {
		defer func() { _ = near.Close() }()
		err := server.Handshake()
		raw.writes = 0
		sent <- errors.Join(err, send(server, parts, scratch, func() { steps++ }))
	}()
	got, err := io.ReadAll(tls.Client(far, &tls.Config{InsecureSkipVerify: true}))
	if err = errors.Join(err, <-sent); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("received %d bytes with error %v, want the %d that were sent", len(got), err, len(want))
	}
	if bytes.Count(scratch, []byte{0}) > len(scratch)-transferStep/2 {
		t.Error("the encrypted steps were not collected in the memory that the response is charged for")
	}
	if wantSteps := (len(want) + transferStep - 1) / transferStep; steps != wantSteps || raw.writes != wantSteps {
		t.Errorf("%d steps and %d writes, want %d of each", steps, raw.writes, wantSteps)
	}
}
