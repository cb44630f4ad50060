package s3

import (
	"context"
	"io"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
)

// piece is one part of a body. done is called once it isn't needed any more.
type piece struct {
	body bucket.Body
	crc  uint32
	done func()
}

// parter cuts a body into pieces, in order, by one goroutine.
type parter interface {
	next(ctx context.Context) (piece, error) // io.EOF after the last
	sum() uint32                             // CRC32C of all pieces so far
}

// sections cuts a random-access body, and buffers nothing.
type sections struct {
	body bucket.Body
	part int64
	at   int64
	crc  uint32
}

func (s *sections) next(ctx context.Context) (piece, error) {
	n := min(s.part, s.body.Size()-s.at)
	if n <= 0 {
		return piece{}, io.EOF
	}
	section := s.body.Section(s.at, n)
	total := &summing{r: section, crc: s.crc}
	crc, got, err := sum(ctx, total)
	if err != nil {
		return piece{}, err
	}
	if got != n {
		return piece{}, short(s.at+got, s.body.Size())
	}
	s.crc, s.at = total.crc, s.at+n
	return piece{body: bucket.At(section, n), crc: crc, done: func() {}}, nil
}

func (s *sections) sum() uint32 { return s.crc }

// summing keeps a running checksum of what is read through it.
type summing struct {
	r   io.Reader
	crc uint32
}

func (s *summing) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	s.crc = crc.Update(s.crc, p[:n])
	return n, err
}

// streamed cuts a stream into pieces that lie in the bucket's part buffers. It keeps the
// buffers that it has taken until it is closed, so an upload that has one makes progress
// even if stalled uploads hold all the others.
type streamed struct {
	b     *Bucket
	r     io.Reader
	ended bool // the last piece was given
	crc   uint32
	held  [][]byte    // taken from the bucket
	idle  chan []byte // those of them that hold no piece
}

func newStreamed(b *Bucket) *streamed {
	return &streamed{b: b, idle: make(chan []byte, inFlight+1)} // One may be the upload's own.
}

// reserve takes a buffer from the bucket if one is free.
func (s *streamed) reserve() bool {
	select {
	case buf := <-s.b.buffers:
		s.idle <- s.hold(buf)
		return true
	default:
		return false
	}
}

// reserveOrAllocate gives the upload a buffer of its own if the bucket has none free.
func (s *streamed) reserveOrAllocate() {
	if !s.reserve() {
		s.idle <- make([]byte, s.b.opts.PartSize)
	}
}

func (s *streamed) hold(buf []byte) []byte {
	if buf == nil {
		buf = make([]byte, s.b.opts.PartSize)
	}
	s.held = append(s.held, buf)
	return buf
}

// buffer waits for a buffer, and prefers one that is held already.
func (s *streamed) buffer(ctx context.Context) ([]byte, error) {
	shared := s.b.buffers
	if len(s.idle) > 0 || len(s.held) == inFlight {
		shared = nil
	}
	select {
	case buf := <-s.idle:
		return buf, nil
	case buf := <-shared:
		return s.hold(buf), nil
	case <-ctx.Done():
		return nil, &verdict{kind: bucket.ErrUnavailable, err: context.Cause(ctx), advice: "all part buffers are in use", own: true}
	}
}

// close returns the buffers to the bucket. No piece may be in use.
func (s *streamed) close() {
	for _, buf := range s.held {
		s.b.buffers <- buf
	}
}

func (s *streamed) next(ctx context.Context) (piece, error) {
	if s.ended {
		return piece{}, io.EOF
	}
	buf, err := s.buffer(ctx)
	if err != nil {
		return piece{}, err
	}
	done := func() { s.idle <- buf }
	n, err := io.ReadFull(s.r, buf)
	switch err {
	case nil:
	case io.EOF, io.ErrUnexpectedEOF:
		s.ended = true
	default:
		done()
		return piece{}, bodyFailed(err)
	}
	if n == 0 {
		done()
		return piece{}, io.EOF
	}
	s.crc = crc.Update(s.crc, buf[:n])
	return piece{body: bucket.Bytes(buf[:n]), crc: crc.Sum(buf[:n]), done: done}, nil
}

func (s *streamed) sum() uint32 { return s.crc }

// pushedBack gives one piece ahead of the others.
type pushedBack struct {
	parter
	first *piece
}

func (p *pushedBack) next(ctx context.Context) (piece, error) {
	if first := p.first; first != nil {
		p.first = nil
		return *first, nil
	}
	return p.parter.next(ctx)
}
