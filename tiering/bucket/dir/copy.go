package dir

import (
	"bufio"
	"context"
	"fmt"
	"os"

	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
)

// behindStep is how much the disk is given at once. It may be the log's disk too, and a commit
// waits behind all that is queued there: for a whole segment, a fifth of a second.
const behindStep = 2 << 20

// newBuffer makes what gathers a body into writes that the system can cache in large pieces.
func newBuffer() any { return bufio.NewWriterSize(nil, 256<<10) }

// copy tells the body's errors, which are the caller's own, from the file's.
func (b *Bucket) copy(ctx context.Context, f *os.File, key string, body bucket.Body) (size int64, sum uint32, err error) {
	w := &sink{ctx: ctx, f: f}
	buffer := b.buffers.Get().(*bufio.Writer)
	defer b.buffers.Put(buffer)
	buffer.Reset(w)
	m := body.Maker()
	if m != nil {
		sum, err = m.Make(buffer)
	} else {
		_, err = buffer.ReadFrom(body.Reader())
	}
	if err == nil {
		err = buffer.Flush()
	}
	switch {
	case w.err != nil:
		return 0, 0, b.fail("put", key, w.err)
	case err != nil:
		return 0, 0, fmt.Errorf("read the body of %q: %w", key, err)
	case m != nil && sum != w.sum:
		return 0, 0, b.failf("put", key, bucket.ErrCorrupt, "body checksum mismatch: got CRC32C %08x, want %08x", w.sum, sum)
	}
	return w.size, w.sum, nil
}

// sink writes an upload's file, and sums what it is given.
type sink struct {
	ctx  context.Context
	f    *os.File
	size int64
	sum  uint32
	err  error // the first
}

func (s *sink) Write(p []byte) (n int, _ error) {
	for s.err == nil && n < len(p) {
		part := p[n:min(len(p), n+int(behindStep-s.size%behindStep))]
		if s.err = s.write(part); s.err == nil {
			n += len(part)
		}
	}
	return n, s.err
}

// write takes bytes that lie within one step.
func (s *sink) write(p []byte) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	s.sum, s.size = crc.Update(s.sum, p), s.size+int64(len(p))
	if _, err := s.f.Write(p); err != nil || s.size%behindStep != 0 {
		return err
	}
	return writeBehind(s.f, s.size, behindStep)
}
