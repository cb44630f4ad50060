//go:build unix

package link

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"testing"
	"time"
)

// securePair returns the two ends of a link over TLS.
func securePair(t *testing.T) (near, far *Conn) {
	server := httptest.NewTLSServer(nil) // only for its certificate
	server.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	a, b := tls.Client(Socket(dialed), &tls.Config{InsecureSkipVerify: true}), tls.Server(Socket(accepted), server.TLS)
	go func() { _ = b.Handshake() }() // The client's handshake reports a failure.
	if err := a.Handshake(); err != nil {
		t.Fatal(err)
	}
	near, far = newConn(t.Context(), a, a, time.Minute, 0), newConn(t.Context(), b, b, time.Minute, 0)
	t.Cleanup(near.Close)
	t.Cleanup(far.Close)
	return near, far
}

// Single frames fill a socket until a record leaves only in part. Frames of all sizes follow.
func TestFramesOverTLSArriveWhole(t *testing.T) {
	near, far := securePair(t)
	random, sent := rand.NewChaCha8([32]byte{}), [][]byte(nil)
	next := func(size int) []byte {
		b := make([]byte, size)
		_, _ = random.Read(b)
		sent = append(sent, b)
		return b
	}
	for left := true; left; left = near.writeNow() {
		near.turn <- struct{}{}
		near.out.wrote = time.Time{}
		<-near.turn
		near.Add(1, Batch, nil, next(min(LendFrom, recordSize/2)-1))
	}
	if len(sent) == 1 {
		t.Fatal("no frame was written without the link's goroutine")
	}
	for _, size := range []int{0, 1, recordSize - headerSize, recordSize, recordSize + 1, 5, socketBuffer, 3*socketBuffer + 7, 9} {
		near.Post(1, Batch, nil, next(size))
	}
	go near.Shutdown()
	for i, want := range sent {
		_, err := far.Next()
		if got, _ := io.ReadAll(far); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("frame %d of %d: got %d bytes (%v), want the %d that were sent", i, len(sent), len(got), err, len(want))
		}
	}
	if _, err := far.Next(); err == nil {
		t.Error("a frame arrived after the shutdown")
	}
}
