package tiering

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/segment"
)

// DamagedError says that an object that a manifest names is missing or does not
// verify. Only the records it holds can't be read: reading goes on at Next. It is
// a [meta.ErrCorrupt].
type DamagedError struct {
	Key         string
	At, Len     int64       // the bytes in question; zero Len when the object is missing
	First, Next meta.Offset // the records that can't be read; equal when not known
	Err         error
}

func (e *DamagedError) Error() string {
	var b strings.Builder
	if strings.HasSuffix(e.Key, "/") { // Nothing records the object's key.
		fmt.Fprintf(&b, "an object under %s", e.Key)
	} else {
		fmt.Fprintf(&b, "object %s", e.Key)
	}
	if e.Len > 0 {
		fmt.Fprintf(&b, ", bytes %d to %d", e.At, e.At+e.Len-1)
	}
	fmt.Fprintf(&b, ": %v", e.Err)
	if e.Next > e.First {
		fmt.Fprintf(&b, "; offsets %d to %d can't be read, the stream continues at %d", e.First, e.Next-1, e.Next)
	}
	b.WriteString("; restore the original object")
	return b.String()
}

// Unwrap makes it a [meta.ErrCorrupt].
func (e *DamagedError) Unwrap() []error { return []error{meta.ErrCorrupt, e.Err} }

// errMissing marks an object that is not in the bucket.
func missing(err error) bool { return errors.Is(err, bucket.ErrNotExist) }

// cacheKey is where a part of an object is cached.
func (s *Store) cacheKey(object string, at int64) download.CacheKey {
	if s.opt.Twins.CacheByName {
		if k, err := ParseSegmentKey(object); err == nil {
			object = k.Shard.Stream.String() + "/" + meta.Hex(k.Base)
		}
	}
	return download.CacheKey{Object: object, At: at}
}

// diskFolder returns the folder in which the disk cache keeps an object's pieces. Each incarnation has one.
func diskFolder(object string) string {
	home := strings.IndexByte(object, '/') + 1        // streams/
	home += streamPathLen(object[home:])              // <stream path>/
	home += strings.IndexByte(object[home:], '/') + 1 // <incarnation>/
	return object[:home]
}

// index returns a segment's index, of the exact range that the reference names.
func (s *Store) index(ctx context.Context, ref *meta.SegmentRef) (*segment.Index, error) {
	r := *ref
	key := s.cacheKey(r.Key, r.IndexAt)
	p, _, err := s.cache.Get(ctx, key, func(ctx context.Context) (download.Piece, error) {
		var x *segment.Index
		b, err := s.downloads.Fetch(ctx, r.Key, key, r.IndexLen, func(b []byte) (err error) {
			if x, err = segment.ParseTail(b, r.Size); err != nil {
				return notCorrupt(err)
			}
			return isThat(x, &r)
		})
		return download.Piece{Bytes: b, Decoded: x}, s.client.name(err, &r, r.IndexAt, r.IndexLen, r.FirstOffset, r.NextOffset)
	})
	if err != nil {
		return nil, err
	}
	return p.Decoded.(*segment.Index), nil
}

// isThat checks that an object is the one that its key and reference say. A segment
// of another shard may have the same size and ranges, and all its checksums verify.
func isThat(x *segment.Index, ref *meta.SegmentRef) error {
	k, err := ParseSegmentKey(ref.Key)
	switch {
	case err != nil:
		return meta.Errorf(meta.ErrCorrupt, "%w", err)
	case x.Shard != k.Shard || x.Lineage != k.Lineage || x.Epoch != k.Epoch || x.FirstLSN != k.Base:
		return meta.Errorf(meta.ErrCorrupt, "it is a segment of %s, lineage %s, epoch %d, starting at LSN %d, which does not match its key", x.Shard, meta.Hex(x.Lineage), x.Epoch, x.FirstLSN)
	case x.FirstLSN != ref.FirstLSN || x.NextLSN != ref.NextLSN || x.FirstOffset != ref.FirstOffset || x.NextOffset != ref.NextOffset:
		return meta.Errorf(meta.ErrCorrupt, "it holds LSN [%d, %d) and offsets [%d, %d), which does not match its reference", x.FirstLSN, x.NextLSN, x.FirstOffset, x.NextOffset)
	}
	return nil
}

// notCorrupt makes any failure to parse a whole tail a corruption.
func notCorrupt(err error) error {
	var short *segment.ShortTail
	if errors.As(err, &short) {
		return meta.Errorf(meta.ErrCorrupt, "%w", err)
	}
	return err
}

func (s *Store) loadBlock(ctx context.Context, ref *meta.SegmentRef, k *segment.Block) (download.Piece, error) {
	b, err := s.downloads.Fetch(ctx, ref.Key, s.cacheKey(ref.Key, k.At), int64(k.Len), k.Verify)
	return download.NewBlock(b), s.client.name(err, ref, k.At, int64(k.Len), k.FirstOffset, k.NextOffset)
}

// block returns the verified bytes of one block, and whether they had to be waited for.
func (s *Store) block(ctx context.Context, ref *meta.SegmentRef, k *segment.Block) (p download.Piece, waited bool, err error) {
	r, b := *ref, *k
	return s.cache.Get(ctx, s.cacheKey(r.Key, b.At), func(ctx context.Context) (download.Piece, error) { return s.loadBlock(ctx, &r, &b) })
}

// list returns an index object.
func (s *Store) list(ctx context.Context, ref *IndexRef) (*indexObject, error) {
	r := *ref
	key := download.CacheKey{Object: r.Key, At: 0}
	p, _, err := s.cache.Get(ctx, key, func(ctx context.Context) (download.Piece, error) {
		var x *indexObject
		b, err := s.downloads.Fetch(ctx, r.Key, key, r.Size, func(b []byte) (err error) {
			if got := crc.Sum(b); got != r.CRC {
				return meta.Errorf(meta.ErrCorrupt, "segment list: checksum mismatch: got %08x, want %08x", got, r.CRC)
			}
			x, err = decodeIndexObject(b)
			return err
		})
		return download.Piece{Bytes: b, Decoded: x}, s.client.name(err, &meta.SegmentRef{Key: r.Key}, 0, r.Size, r.FirstOffset, r.NextOffset)
	})
	if err != nil {
		return nil, err
	}
	return p.Decoded.(*indexObject), nil
}

// find returns the first segment of a manifest whose ends pass, nil if none does.
func (s *Store) find(ctx context.Context, m *Manifest, pass func(ends) bool) (found *meta.SegmentRef, err error) {
	err = s.from(ctx, m, pass, func(ref *meta.SegmentRef) bool {
		found = ref
		return false
	})
	return found, err
}

// from yields the segments of a manifest whose ends pass, in order, until it is told
// to stop. Pass must stay true once it is: ends only grow along the list.
func (s *Store) from(ctx context.Context, m *Manifest, pass func(ends) bool, yield func(*meta.SegmentRef) bool) error {
	more, err := s.walk(ctx, m.Older, pass, yield)
	for i := searchSegments(m.Segments, pass); more && i < len(m.Segments); i++ {
		more = yield(&m.Segments[i])
	}
	return err
}

// walk is from for what lies below index objects, and says whether to go on.
func (s *Store) walk(ctx context.Context, refs []IndexRef, pass func(ends) bool, yield func(*meta.SegmentRef) bool) (more bool, err error) {
	for i := searchIndexes(refs, pass); i < len(refs); i++ {
		x, err := s.list(ctx, &refs[i])
		if missing(err) {
			return false, &missingError{refs[i].Key, refs[i].FirstOffset, refs[i].NextOffset, err}
		}
		if err != nil {
			return false, err
		}
		if more, err := s.walk(ctx, x.Indexes, pass, yield); err != nil || !more {
			return false, err
		}
		for j := searchSegments(x.Segments, pass); j < len(x.Segments); j++ {
			if !yield(&x.Segments[j]) {
				return false, nil
			}
		}
	}
	return true, nil
}

// missingError says which object of a manifest is not there.
type missingError struct {
	key         string
	first, next meta.Offset
	err         error
}

func (e *missingError) Error() string { return e.err.Error() }
func (e *missingError) Unwrap() error { return e.err }
