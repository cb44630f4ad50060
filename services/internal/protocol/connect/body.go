package connect

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// body reads a request and bounds it. In the protocols with envelopes each message
// has five bytes in front (flags, length), and the bound is a message's; else the
// whole body is one message.
//
//	between --(a byte)--> inside --(the last byte)--> between
//	   |                    |
//	  end: fine            end, or no byte in time: an error that says so
//
// What it returns as an error is a finished answer: connect passes it on.
type body struct {
	src       io.ReadCloser
	s         *Server
	enveloped bool
	single    bool // a second message is one too many
	large     bool // The limit is maxCopyMessage instead of maxMessage.
	aside     *aside
	failed    error

	head     [5]byte
	have     int   // of head
	left     int64 // of the message under way
	length   int64 // of a body that is not enveloped, or -1
	share    budget.Share
	prepaid  int64        // the part of share that was booked ahead and is not used yet
	claimed  budget.Share // bytes that memory was taken for before they came
	messages int
	late     *time.Timer // cuts a body that does not arrive
	inStep   int         // bytes since late was last restarted
	wasCut   atomic.Bool
}

// Read is io.Reader's.
func (b *body) Read(p []byte) (int, error) {
	if b.aside != nil && b.aside.on {
		return b.aside.read(b, p)
	}
	return b.read(p)
}

// read is [body.Read] for what comes from the client as it is.
func (b *body) read(p []byte) (int, error) {
	if b.failed != nil {
		return 0, b.failed
	}
	if b.betweenMessages() {
		b.release() // An idle session holds nothing of its last message.
	} else if b.share.Held() > 0 {
		b.s.arriving.n.Arriving(&b.share, b.cut)
	}
	n, err := b.src.Read(p)
	if n > 0 {
		b.advance(n)
		if why := b.take(p[:n]); why != nil {
			return 0, b.fail(why)
		}
	}
	if err != nil && b.single {
		b.late.Stop()
	}
	if err != nil || b.betweenMessages() {
		if why := b.s.arriving.n.Arrived(&b.share); why != nil {
			return 0, b.fail(why)
		}
	}
	switch {
	case err == nil || errors.Is(err, io.EOF) && b.whole():
		return n, err
	case b.s.drain.Err() != nil:
		return n, b.fail(api.ErrStopping)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return n, b.fail(meta.Errorf(meta.ErrUnavailable, "the request did not arrive within %v", b.s.opts.Upload))
	case b.enveloped && b.single && b.messages == 0 && b.have == 0:
		return n, b.fail(meta.Invalidf("the request holds no message"))
	default:
		return n, b.fail(meta.Invalidf("the request ends inside a message: %w", unexpected(err)))
	}
}

// betweenMessages reports whether a session waits for its next message. A call with a single
// message has not arrived until its body ends, because it does not run before that.
func (b *body) betweenMessages() bool { return b.enveloped && !b.single && b.have == 0 }

// cut makes a read that waits for the client fail.
func (b *body) cut() {
	b.wasCut.Store(true)
	b.late.Reset(0)
}

func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Close is io.Closer's.
func (b *body) Close() error { return b.src.Close() }

// fail makes every further read fail the same way.
func (b *body) fail(err error) error {
	b.failed = wire(err)
	return b.failed
}

// whole reports whether the body may end here.
func (b *body) whole() bool {
	if !b.enveloped {
		return true
	}
	return b.have == 0 && (b.messages > 0 || !b.single)
}

// take looks at bytes that came.
func (b *body) take(p []byte) error {
	if !b.enveloped {
		arrived := b.share.Held() - b.prepaid + int64(len(p))
		if arrived > b.limit() {
			return tooLarge(b.limit())
		}
		return b.bookPart(int64(len(p)), b.length-arrived)
	}
	for len(p) > 0 {
		if b.have < len(b.head) {
			if b.have == 0 && !b.single {
				b.begin()
			}
			n := copy(b.head[b.have:], p)
			b.have += n
			p = p[n:]
			if b.have < len(b.head) {
				return nil
			}
			if err := b.header(); err != nil {
				return err
			}
		}
		n := min(b.left, int64(len(p)))
		if err := b.bookPart(n, b.left-n); err != nil {
			return err
		}
		p = p[n:]
		if b.left -= n; b.left == 0 {
			b.have = 0
			b.messages++
			if !b.single {
				b.late.Stop()
			}
		}
	}
	return nil
}

// begin starts on a message: the one before has been dealt with.
func (b *body) begin() {
	b.release()
	b.late.Reset(b.s.opts.Upload)
}

func (b *body) header() error {
	size := int64(binary.BigEndian.Uint32(b.head[1:]))
	switch {
	case b.head[0] != 0:
		return meta.Invalidf("a message has flags %#x: compressed requests are not supported", b.head[0])
	case size > b.limit():
		return tooLarge(b.limit())
	case b.single && b.messages > 0:
		return meta.Invalidf("the request holds more than one message")
	}
	b.left = size
	return nil
}

// limit returns the size of the largest message.
func (b *body) limit() int64 {
	if b.large {
		return maxCopyMessage
	}
	return maxMessage
}

func tooLarge(limit int64) error {
	return meta.Invalidf("the request has more than %d bytes: split it into smaller requests", limit)
}

// book counts bytes against the memory of all requests in flight.
func (b *body) book(n int64) error {
	paid := min(n, b.prepaid)
	b.prepaid -= paid
	if paid == n {
		return nil
	}
	return b.s.arriving.n.Grow(&b.share, n-paid, b.s.opts.Arriving)
}

// bookPart books a part of a message, of which the given bytes are still to come. In a crowded pool, a message
// that has made a good start books all that it will need. Many large ones would otherwise each get a part of
// their memory, and none would finish.
func (b *body) bookPart(n, remaining int64) error {
	pool, limit := &b.s.arriving.n, b.s.opts.Arriving
	arrived := b.share.Held() + n
	if b.prepaid > 0 || remaining <= 0 || arrived < requestStep || !pool.Crowded(limit) {
		return b.book(n)
	}
	whole := min(2*min(arrived+remaining, b.limit()), limit*3/4) // Decoding takes as much again.
	ahead := max(whole-arrived, 0)
	if err := b.book(n + ahead); err != nil {
		return err
	}
	b.prepaid = ahead
	return nil
}

// claim asks for memory for bytes that are still to come. Those who only announce them
// keep nobody out: without a claim a request is read as any other.
func (b *body) claim(n int64) bool {
	return b.s.claimed.n.TryGrow(&b.claimed, n, b.s.opts.Arriving/2)
}

// release gives back what was booked.
func (b *body) release() {
	b.prepaid = 0
	b.s.arriving.n.Release(&b.share)
	b.s.claimed.n.Release(&b.claimed)
}

// gauge counts bytes.
type gauge struct{ n budget.Pool }
