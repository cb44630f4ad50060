package link

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Conn is one end of a link. It owns one goroutine, which writes, until [Conn.Close].
type Conn struct {
	conn     net.Conn
	silence  time.Duration
	patience time.Duration // with a write; 0: for ever
	ctx      context.Context
	cancel   context.CancelCauseFunc
	wake     chan struct{} // holds one token: something was posted
	ended    chan struct{} // closed by the goroutine
	made     time.Time
	writing  atomic.Int64 // when the write under way began, in ns since made, plus 1; 0: there is none

	// Of the reader:
	in   *bufio.Reader
	left int // bytes of the current frame

	queue struct {
		sync.Mutex
		frames
	}
	turn chan struct{} // holds one token: whoever put it in writes, and has out
	out  struct {
		frames
		list, rest net.Buffers
		spoke      bool // since the last beat
		shut       bool

		// For writeNow:
		unblocked func([]byte) int
		wrote     time.Time
		crowded   bool // by several frames
	}
}

// newConn makes a link of a connection, whose bytes are read from in.
func newConn(ctx context.Context, conn net.Conn, in io.Reader, silence, patience time.Duration) *Conn {
	c := &Conn{conn: conn, made: time.Now(), silence: silence, patience: patience, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1), ended: make(chan struct{})}
	c.conn, c.out.unblocked = adapt(conn)
	c.in = bufio.NewReaderSize(listening{c, in}, 32<<10)
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	closed := make(chan struct{})
	context.AfterFunc(c.ctx, func() {
		defer close(closed)
		_ = c.conn.Close()
	})
	go func() {
		defer close(c.ended)
		c.write()
		<-closed
	}()
	return c
}

// Context ends with the connection; its cause says why.
func (c *Conn) Context() context.Context { return c.ctx }

// Break ends the connection without waiting, and returns the first reason that it was given.
func (c *Conn) Break(why error) error {
	c.cancel(why)
	return context.Cause(c.ctx)
}

// Close ends the connection. What was not written is dropped, and all that was lent is
// returned.
func (c *Conn) Close() {
	c.cancel(net.ErrClosed)
	<-c.ended
}

// listening reads a connection, and breaks it on any error.
type listening struct {
	c  *Conn
	in io.Reader
}

func (l listening) Read(p []byte) (int, error) {
	_ = l.c.conn.SetReadDeadline(time.Now().Add(l.c.silence)) // the read tells
	n, err := l.in.Read(p)
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("nothing received from %s for %v: the connection is considered broken", l.c.conn.RemoteAddr(), l.c.silence)
	case errors.Is(err, io.EOF): // which would pass for the end of a frame
		err = fmt.Errorf("%s closed the connection", l.c.conn.RemoteAddr())
	}
	return n, l.c.Break(err)
}

// Next waits for the next frame, whose payload [Conn.Read] gives then. What was not read of
// the one before is skipped. After an error the connection is broken.
func (c *Conn) Next() (Header, error) { return c.NextUpTo(MaxFrame) }

// NextUpTo is [Conn.Next] with another limit than [MaxFrame], on which both sides have agreed.
func (c *Conn) NextUpTo(limit uint32) (Header, error) {
	for {
		if _, err := c.in.Discard(c.left); err != nil {
			return Header{}, err
		}
		b, err := c.in.Peek(headerSize)
		if err != nil {
			return Header{}, err
		}
		length := binary.LittleEndian.Uint32(b)
		if length > limit {
			return Header{}, c.Break(fmt.Errorf("%s announces a frame of %d bytes: at most %d", c.conn.RemoteAddr(), length, limit))
		}
		h := Header{Length: int(length), Channel: binary.LittleEndian.Uint64(b[4:]), Kind: Kind(b[12])}
		_, _ = c.in.Discard(headerSize) // they are there
		if c.left = h.Length; h.Kind != heartbeat {
			return h, nil
		}
	}
}

// Read reads the payload of the current frame; [io.EOF] is its end.
func (c *Conn) Read(p []byte) (int, error) {
	if c.left == 0 {
		return 0, io.EOF
	}
	n, err := c.in.Read(p[:min(len(p), c.left)])
	c.left -= n
	return n, err
}

// Arrived reports whether the rest of the payload can be read without waiting.
func (c *Conn) Arrived() bool { return c.in.Buffered() >= c.left }

// Payload returns the rest of the payload, valid until the next read.
func (c *Conn) Payload() ([]byte, error) {
	if c.left <= c.in.Size() {
		return c.in.Peek(c.left)
	}
	return io.ReadAll(c)
}

// Add queues a frame for the next [Conn.Flush], and never blocks. Its payload is the parts,
// together at most [MaxFrame] bytes. Those of [LendFrom] and more must not change until that
// Flush has returned, or the lender, which may be nil, is told: once, perhaps before Add
// returns. On a broken connection the frame is dropped.
func (c *Conn) Add(channel uint64, kind Kind, lender Lender, parts ...[]byte) {
	q := &c.queue
	q.Lock()
	keeps := c.ctx.Err() == nil && q.add(channel, kind, parts)
	if keeps && lender != nil {
		q.lenders = append(q.lenders, lender)
	}
	q.Unlock()
	if !keeps && lender != nil {
		lender.Returned()
	}
}

// Post is [Conn.Add] for a frame that leaves by itself, with all others that are posted
// until the connection's goroutine gets to it. Callers bound what they post.
func (c *Conn) Post(channel uint64, kind Kind, lender Lender, parts ...[]byte) {
	c.Add(channel, kind, lender, parts...)
	if c.writeNow() {
		return
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Queued is how many bytes wait behind those that are being written.
func (c *Conn) Queued() int {
	c.queue.Lock()
	defer c.queue.Unlock()
	return c.queue.size
}

// Lag is how long the write under way has taken so far; 0 when there is none.
func (c *Conn) Lag() time.Duration {
	began := c.writing.Load()
	if began == 0 {
		return 0
	}
	return time.Since(c.made) - time.Duration(began-1)
}

// Flush returns once all frames so far are written, or the connection is broken.
func (c *Conn) Flush() error {
	o := &c.out
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	c.queue.Lock()
	o.frames, c.queue.frames = c.queue.frames, o.frames
	c.queue.Unlock()
	defer o.reset()
	if o.size == 0 || o.shut || c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if c.patience > 0 {
		_ = c.conn.SetWriteDeadline(time.Now().Add(c.patience)) // the write tells
	}
	o.list = o.buffers(o.list[:0])
	o.rest, o.spoke = o.list, true
	c.writing.Store(int64(time.Since(c.made)) + 1)
	err := writeBuffers(c.conn, &o.rest)
	o.wrote, o.crowded = time.Now(), o.count > 1
	c.writing.Store(0)
	if clear(o.list); err != nil {
		return c.Break(err)
	}
	return nil
}

// Shutdown writes what is queued and then nothing more. The other side reads all of it and
// hangs up, which ends the reading here. To close at once would reset a connection with
// unread bytes, and the last frames could be lost (RFC 9112, section 9.6).
func (c *Conn) Shutdown() {
	_ = c.Flush() // the reader hears of it
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	c.out.shut = true
	if half, ok := c.conn.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		c.cancel(net.ErrClosed)
	}
}

// gather is how many bytes make a write worth its cost.
const gather = 64 << 10

// write sends what is posted, and heartbeats, until the connection ends.
func (c *Conn) write() {
	beat := time.NewTicker(c.silence / 6)
	defer beat.Stop()
	for over := false; !over; {
		select {
		case <-c.wake:
			if c.Queued() < gather {
				runtime.Gosched() // others that are ready to run may have frames, too
			}
		case <-beat.C:
			c.beat()
		case <-c.ctx.Done():
			over = true // nothing is queued from now on: the last flush returns all that was lent
		}
		_ = c.Flush()
	}
}

// beat queues a heartbeat on a connection that rests, which gives up its buffers, too.
func (c *Conn) beat() {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	if !c.out.spoke {
		c.out.frames = frames{}
		c.Add(0, heartbeat, nil)
	}
	c.out.spoke = false
}
