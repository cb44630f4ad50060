package tiering

import (
	"context"
	"errors"
	"io"
	"iter"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
	"github.com/varve-io/varve/tiering/segment"
)

// Sealed is a committed run of a shard's log, to be uploaded as one segment.
type Sealed struct {
	ID       uuid.UUID        // of the object, where it is made again of the same; zero: a new one each time
	Identity segment.Identity // whose, by which leader, which LSN range
	Vector   meta.Vector      // as of Identity.NextLSN
	State    []byte           // folded up to exactly Identity.NextLSN-1
	// Entries starts a walk over the range's entries, in log order, commands or
	// not; each attempt starts anew. Entries are not kept after the next is asked
	// for. An error ends the walk and the upload.
	Entries func(ctx context.Context) iter.Seq2[entry.Entry, error]
	// Parallel is passed on as [bucket.PutOptions.Parallel].
	Parallel bool
	// background is Parallel for one upload at a time, which leaves part buffers for archiving.
	background bool

	compaction  *segment.Compaction // nil unless the segment is a compacted one
	createTimes bool                // see [segment.Options.CreateTimes]
}

// upload is one attempt in flight, so that a deleted stream can end it.
type upload struct {
	shard  meta.ShardID
	cancel context.CancelCauseFunc
}

var errDeleted = meta.Errorf(meta.ErrDeleted, "the stream was deleted during the upload")

// sourceError is a failure of the log that is being read, not of the store.
type sourceError struct{ err error }

func (e *sourceError) Error() string { return "read the sealed range: " + e.err.Error() }
func (e *sourceError) Unwrap() error { return e.err }

// UploadSegment writes a sealed run as a segment under a new key and returns its
// reference, once the store has confirmed size and checksum of the whole. Memory
// is bounded whatever the size.
//
// It tries until ctx ends, each time under a new key unless an id is given: an attempt whose outcome is
// unknown may have left an object, which a later sweep removes. It ends early on
// an error of the entries ([meta.ErrCorrupt], or the walk's own), on a range
// without a batch ([meta.ErrInvalid]), and when the incarnation is swept
// meanwhile ([meta.ErrDeleted]). A reference that no mark will name must be
// handed to [Store.GiveUp]. Under a [Supervised] context it tries once.
func (s *Store) UploadSegment(ctx context.Context, sealed Sealed) (meta.SegmentRef, error) {
	uctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	u := &upload{shard: sealed.Identity.Shard, cancel: cancel}
	s.mu.Lock()
	s.uploads[u] = struct{}{}
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.uploads, u)
		s.mu.Unlock()
	}()

	if sealed.ID == uuid.Nil { // An object with a given id must get the same bytes before and after an upgrade.
		sealed.createTimes = true
	}
	var key string
	var made meta.SegmentRef
	op := func() (meta.SegmentRef, error) {
		id := sealed.ID
		if id == uuid.Nil {
			var err error
			if id, err = s.client.NewID(); err != nil {
				return meta.SegmentRef{}, err
			}
		}
		i := &sealed.Identity
		key = SegmentKey{Shard: i.Shard, Lineage: i.Lineage, Epoch: i.Epoch, Base: i.FirstLSN, ID: id}.String()
		err := s.attempt(uctx, key, &sealed, &made)
		return made, err
	}
	again := func(err error) bool {
		var src *sourceError
		return !errors.As(err, &src) && (passing(err) || errors.Is(err, meta.ErrCorrupt))
	}
	ref, err := retry(uctx, s.client, 0, op, again, func(err error, wait time.Duration) {
		s.client.count.uploadRetries.Add(1)
		if f := s.opt.Events.UploadRetry; f != nil {
			f(key, err, wait)
		}
	})
	if err != nil && errors.Is(context.Cause(uctx), errDeleted) {
		return meta.SegmentRef{}, errDeleted
	}
	if err != nil {
		return meta.SegmentRef{}, err
	}
	s.client.CountUpload(ref.Size)
	return ref, nil
}

// attempt uploads one object. When it may have left one although it failed, the key is
// given up.
//
// The first whole pass over the range tells size and checksum. They are in ref for the next
// attempts, which cost nothing while the store is away.
func (s *Store) attempt(ctx context.Context, key string, sealed *Sealed, ref *meta.SegmentRef) (err error) {
	ctx, cancel := stall.WithTimeout(ctx, s.opt.UploadTimeout)
	defer cancel()
	watched := *sealed
	watched.Entries = reportingProgress(sealed.Entries)
	w := &writing{ref: ref, write: func(to io.Writer) (meta.SegmentRef, error) { return s.writeAndKeep(ctx, to, &watched) }}
	turn := sealed.background && s.backgroundParts.CompareAndSwap(false, true)
	if turn {
		defer s.backgroundParts.Store(false)
	}
	info, err := s.bucket.Put(ctx, key, bucket.Made(w), bucket.PutOptions{Parallel: sealed.Parallel || turn})
	var src *sourceError
	if read := w.close(); errors.As(read, &src) {
		err = errors.Join(read, err)
	}
	stored := err == nil || errors.Is(err, meta.ErrUnknown)
	if err == nil && (info.Size != ref.Size || info.CRC32C != ref.CRC) {
		err = meta.Errorf(meta.ErrCorrupt, "upload of %s: the store holds %d bytes with checksum %08x, but %d bytes with checksum %08x were sent", key, info.Size, info.CRC32C, ref.Size, ref.CRC)
	}
	if err != nil {
		if stored {
			s.giveUp(key, err)
		}
		if errors.Is(err, meta.ErrCorrupt) {
			*ref = meta.SegmentRef{} // perhaps it was the first pass that went wrong
		}
		return err
	}
	ref.Key = key
	return nil
}

// reportingProgress counts each entry as progress of a [Supervised] upload. Only three passes
// count: one to measure the object, one for the MD5 that some stores need, and one to send it.
// Later passes repeat a failed request.
func reportingProgress(entries func(context.Context) iter.Seq2[entry.Entry, error]) func(context.Context) iter.Seq2[entry.Entry, error] {
	var passes atomic.Int32
	return func(ctx context.Context) iter.Seq2[entry.Entry, error] {
		progress := progressOf(ctx)
		if progress == nil || passes.Add(1) > 3 {
			return entries(ctx)
		}
		return func(yield func(entry.Entry, error) bool) {
			for e, err := range entries(ctx) {
				progress.Add(1)
				if !yield(e, err) {
					return
				}
			}
		}
	}
}

// writing is the [bucket.Maker] of a segment.
type writing struct {
	write func(io.Writer) (meta.SegmentRef, error)
	ref   *meta.SegmentRef // of the first whole pass; zero before
	r     *io.PipeReader
	ended chan error
}

func (w *writing) Make(to io.Writer) (uint32, error) {
	ref, err := w.write(to)
	if err == nil && w.ref.Size == 0 {
		*w.ref = ref
	}
	return w.ref.CRC, err
}

func (w *writing) Measure() (size int64, crc uint32, err error) {
	if w.ref.Size == 0 {
		_, err = w.Make(io.Discard)
	}
	return w.ref.Size, w.ref.CRC, err
}

func (w *writing) Open() io.Reader {
	_ = w.close() // that request failed, and says why
	r, to := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		_, err := w.Make(to)
		to.CloseWithError(err)
		ended <- err
	}()
	w.r, w.ended = r, ended
	return r
}

// close ends the writer, and returns why it had ended by itself.
func (w *writing) close() error {
	if w.r == nil {
		return nil
	}
	w.r.CloseWithError(context.Canceled)
	w.r = nil
	return <-w.ended
}

// write puts the segment's bytes into the pipe. Only errors of the sealed range
// itself are a sourceError.
func (s *Store) write(ctx context.Context, out io.Writer, sealed *Sealed) (meta.SegmentRef, error) {
	pipe := &pipeWriter{out: out}
	wrap := func(err error) error {
		if pipe.err != nil {
			return pipe.err
		}
		return &sourceError{err}
	}
	w, err := segment.NewWriter(pipe, sealed.Identity, sealed.Vector, segment.Options{BlockSize: s.opt.BlockSize, Compaction: sealed.compaction, CreateTimes: sealed.createTimes})
	if err != nil {
		return meta.SegmentRef{}, wrap(err)
	}
	for e, err := range sealed.Entries(ctx) {
		if err == nil {
			err = w.Add(e)
		}
		if err != nil {
			return meta.SegmentRef{}, wrap(err)
		}
	}
	ref, err := w.Finish(sealed.State)
	if err != nil {
		return meta.SegmentRef{}, wrap(err)
	}
	return ref, nil
}

// pipeWriter remembers that it was the pipe that failed.
type pipeWriter struct {
	out io.Writer
	err error
}

func (p *pipeWriter) Write(b []byte) (int, error) {
	n, err := p.out.Write(b)
	p.err = err
	return n, err
}

// GiveUp says that no mark will ever name an uploaded object: the caller has not
// appended one and won't. The leader's next sweep removes it.
func (s *Store) GiveUp(key string) {
	s.giveUp(key, meta.Errorf(meta.ErrConflict, "no archive mark will reference the object"))
}

// maxGivenUp bounds the keys remembered. One that is forgotten is swept in the
// next epoch instead.
const maxGivenUp = 1 << 16

func (s *Store) giveUp(key string, why error) {
	s.mu.Lock()
	for k := range s.givenUp {
		if len(s.givenUp) < maxGivenUp {
			break
		}
		delete(s.givenUp, k)
	}
	s.givenUp[key] = struct{}{}
	s.mu.Unlock()
	s.client.count.givenUp.Add(1)
	if f := s.opt.Events.UploadGivenUp; f != nil {
		f(key, why)
	}
}

// endUploads cancels the uploads of deleted incarnations.
func (s *Store) endUploads(stream meta.StreamName, inc meta.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for u := range s.uploads {
		if u.shard.Stream == stream && u.shard.Incarnation == inc {
			u.cancel(errDeleted)
		}
	}
}
