package kafka

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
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
			err = errors.Join(socket.(*net.TCPConn).SetWriteBuffer(128<<10), send(socket, parts, func() { steps++ }), socket.Close())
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
