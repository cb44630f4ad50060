//go:build unix

package link

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"testing"
	"time"
)

// Lone frames fill a socket that nobody reads, until one leaves in part or not at all.
func TestWriteNowIntoAFullSocket(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := over(t, near, 0)
	far, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	other, random := over(t, far, 0), rand.NewChaCha8([32]byte{})
	var sent [][]byte
	next := func() []byte {
		b := make([]byte, LendFrom-1)
		_, _ = random.Read(b)
		sent = append(sent, b)
		return b
	}
	for left := true; left && len(sent) < 10_000; left = c.writeNow() {
		c.turn <- struct{}{}
		c.out.wrote = time.Time{} // as after a lull
		<-c.turn
		c.Add(1, Batch, nil, next())
	}
	if len(sent) == 1 {
		t.Fatal("nothing was written at once")
	}
	for range 10 {
		c.Post(1, Batch, nil, next())
	}
	for i, want := range sent {
		_, err := other.Next()
		if got, _ := other.Payload(); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("frame %d of %d is another: %v", i, len(sent), err)
		}
	}
}

// A broken connection is closed a moment later. Until then a frame could pass for the rest
// of one that was cut short.
func TestWriteNowLeavesABrokenConnectionAlone(t *testing.T) {
	c := &Conn{turn: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancelCause(t.Context())
	c.out.unblocked = func(b []byte) int { return len(b) }
	c.Add(1, End, nil)
	if _ = c.Break(net.ErrClosed); c.writeNow() {
		t.Error("the frame was written")
	}
}
