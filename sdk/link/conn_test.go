package link

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

const silence = time.Minute

func over(t *testing.T, conn net.Conn, patience time.Duration) *Conn {
	c := newConn(t.Context(), conn, conn, silence, patience)
	t.Cleanup(c.Close)
	return c
}

// bubble gives a test one end of a link, and the other as a bare connection without buffers.
func bubble(t *testing.T, patience time.Duration, f func(t *testing.T, c *Conn, far net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		f(t, over(t, near, patience), far)
	})
}

type lender func()

func (l lender) Returned() { l() }

const golden = "\x02\x00\x00\x00\x08\x07\x06\x05\x04\x03\x02\x01\x01hi" +
	"\x03\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02abc" +
	"\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x03" +
	"\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x04" +
	"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" // a heartbeat

func TestGoldenFrames(t *testing.T) {
	bubble(t, 0, func(t *testing.T, c *Conn, far net.Conn) {
		c.Add(0x0102030405060708, Open, nil, []byte("hi"))
		c.Add(1, Batch, nil, []byte("a"), nil, []byte("bc"))
		c.Add(1, Answer, nil)
		c.Post(1, End, nil)
		got := make([]byte, len(golden))
		if _, err := io.ReadFull(far, got); err != nil || string(got) != golden {
			t.Errorf("%q, %v", got, err)
		}
	})
}

// Whatever comes, and however payloads are read, the reader finds the frames that a walk through
// all the bytes finds. A payload that is cut short never passes for a whole one.
func FuzzReader(f *testing.F) {
	long := append(Header{40 << 10, 1, Batch}.append(nil), bytes.Repeat([]byte("x"), 40<<10)...)
	for way := range uint8(3) {
		f.Add([]byte(golden+golden), way)
		f.Add([]byte(golden[:14]), way)
		f.Add(append(long[:len(long):len(long)], golden...), way)
		f.Add(long[:len(long)-1], way)
		f.Add(Header{MaxFrame + 1, 1, Batch}.append(nil), way)
	}
	f.Fuzz(func(t *testing.T, b []byte, way uint8) {
		near, _ := net.Pipe()
		c := newConn(t.Context(), near, iotest.HalfReader(bytes.NewReader(b)), silence, 0)
		defer c.Close()
		for len(b) >= headerSize && binary.LittleEndian.Uint32(b) <= MaxFrame {
			want := Header{int(binary.LittleEndian.Uint32(b)), binary.LittleEndian.Uint64(b[4:]), Kind(b[12])}
			payload := b[headerSize:min(len(b), headerSize+want.Length)]
			if b = b[headerSize+len(payload):]; want.Kind == heartbeat {
				continue
			}
			if h, err := c.Next(); err != nil || h != want {
				t.Fatalf("%+v, %v: want %+v", h, err, want)
			}
			read := []func() ([]byte, error){c.Payload, func() ([]byte, error) { return io.ReadAll(c) }, nil}[way%3]
			if way++; read == nil {
				continue
			}
			if got, err := read(); !bytes.Equal(got, payload) || (err == nil) != (len(payload) == want.Length) {
				t.Fatalf("%d bytes, %v: %d of %d are there", len(got), err, len(payload), want.Length)
			}
		}
		if h, err := c.Next(); err == nil || errors.Is(err, io.EOF) || c.Context().Err() == nil {
			t.Fatalf("behind the last frame: %+v, %v", h, err)
		}
	})
}

// Lenders use their memory again as soon as they are told.
func TestFramesOfManySendersArriveWholeAndInOrder(t *testing.T) {
	bubble(t, 0, func(t *testing.T, c *Conn, far net.Conn) {
		const senders, each = 4, 100
		payload := func(i int) []byte { return bytes.Repeat([]byte{byte(i + 1)}, i%5*LendFrom+i%2) }
		var returned atomic.Int32
		var all sync.WaitGroup
		for channel := range uint64(senders) {
			all.Go(func() {
				for i := range each {
					b := payload(i)
					c.Post(channel, Batch, lender(func() { clear(b); returned.Add(1) }), b[:len(b)/3], b[len(b)/3:])
					if i%7 == 0 {
						_ = c.Flush()
					}
				}
			})
		}
		other, next := over(t, far, 0), [senders]int{}
		for range senders * each {
			h, _ := other.Next()
			if got, err := other.Payload(); err != nil || !bytes.Equal(got, payload(next[h.Channel])) {
				t.Fatalf("frame %d of channel %d holds something else: %v", next[h.Channel], h.Channel, err)
			}
			next[h.Channel]++
		}
		all.Wait()
		if synctest.Wait(); returned.Load() != senders*each {
			t.Errorf("%d lenders were told", returned.Load())
		}
	})
}

func TestCloseReturnsWhatWasLent(t *testing.T) {
	bubble(t, 0, func(t *testing.T, c *Conn, _ net.Conn) {
		var returned atomic.Int32
		post := func(want int32) {
			t.Helper()
			c.Post(1, Batch, lender(func() { returned.Add(1) }), make([]byte, LendFrom))
			if synctest.Wait(); returned.Load() != want {
				t.Errorf("%d were returned, want %d", returned.Load(), want)
			}
		}
		post(0) // is being written
		post(0) // waits behind it
		c.Close()
		post(3)
	})
}

func TestASideThatNeitherReadsNorSpeaksStaysConnected(t *testing.T) {
	bubble(t, 0, func(t *testing.T, c *Conn, far net.Conn) {
		other := over(t, far, 0)
		time.AfterFunc(10*silence, func() { other.Post(7, End, nil) })
		if h, err := c.Next(); err != nil || h.Channel != 7 {
			t.Errorf("%+v, %v", h, err)
		}
	})
}

func TestSilenceBreaksTheLink(t *testing.T) {
	bubble(t, 0, func(t *testing.T, c *Conn, _ net.Conn) {
		began := time.Now()
		if _, err := c.Next(); err == nil || !strings.Contains(err.Error(), "nothing received from") || time.Since(began) != silence {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestAWriteEndsWithItsPatience(t *testing.T) {
	bubble(t, time.Second, func(t *testing.T, c *Conn, _ net.Conn) {
		c.Add(1, End, nil)
		if err := c.Flush(); !errors.Is(err, os.ErrDeadlineExceeded) || c.Context().Err() == nil {
			t.Error(err)
		}
	})
}
