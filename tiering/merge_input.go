package tiering

import (
	"container/list"
	"context"
	"io"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/segment"
)

const (
	// smallSegment is the size up to which an input of a merge is held in memory whole.
	smallSegment = 256 << 10
	// smallShare relates the memory for recently uploaded small segments to [Options.CacheBytes].
	smallShare = 16
	// smallOverhead is the approximate size of the bookkeeping for one such segment.
	smallOverhead = 160
)

// smallSegments holds the small segments that this store uploaded last, so that merging
// them costs no request. Readers never use it. The oldest segments are evicted first.
type smallSegments struct {
	mu     sync.Mutex
	budget int64
	used   int64
	byID   map[smallID]*list.Element
	order  list.List // of smallEntry
}

// smallID identifies a segment by its content, because its key is not known while it is written.
type smallID struct {
	shard meta.ShardID
	first meta.LSN
	size  int64
	crc   uint32
}

type smallEntry struct {
	id   smallID
	data []byte
}

func smallIDOf(shard meta.ShardID, ref *meta.SegmentRef) smallID {
	return smallID{shard, ref.FirstLSN, ref.Size, ref.CRC}
}

func (c *smallSegments) put(id smallID, data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byID[id] != nil {
		return
	}
	if c.byID == nil {
		c.byID = map[smallID]*list.Element{}
	}
	c.byID[id] = c.order.PushBack(smallEntry{id, append([]byte(nil), data...)})
	for c.used += id.size + smallOverhead; c.used > c.budget && c.order.Len() > 0; {
		c.remove(c.order.Front())
	}
}

// take removes a segment and returns it, or nil.
func (c *smallSegments) take(id smallID) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.byID[id]; e != nil {
		return c.remove(e)
	}
	return nil
}

func (c *smallSegments) remove(e *list.Element) []byte {
	x := c.order.Remove(e).(smallEntry)
	delete(c.byID, x.id)
	c.used -= x.id.size + smallOverhead
	return x.data
}

// writeAndKeep is [Store.write] that also remembers a small segment for its merge. A
// shard's first segment is left out, so that streams which are written once cost no memory.
func (s *Store) writeAndKeep(ctx context.Context, out io.Writer, sealed *Sealed) (meta.SegmentRef, error) {
	tee := &smallTee{out: out}
	ref, err := s.write(ctx, tee, sealed)
	if err == nil && !tee.large && ref.FirstOffset > 0 && sealed.compaction == nil && s.small.budget > 0 {
		s.small.put(smallIDOf(sealed.Identity.Shard, &ref), tee.data)
	}
	return ref, err
}

// smallTee copies what is written until it exceeds the size of a small segment.
type smallTee struct {
	out   io.Writer
	data  []byte
	large bool
}

func (t *smallTee) Write(b []byte) (int, error) {
	if t.large = t.large || len(t.data)+len(b) > smallSegment; t.large {
		t.data = nil
	} else {
		t.data = append(t.data, b...)
	}
	return t.out.Write(b)
}

// openInput prepares an input of a merge. A small one costs at most one request.
func (s *Store) openInput(ctx context.Context, shard meta.ShardID, ref *meta.SegmentRef) (in openSegment, err error) {
	in.ref = ref
	if ref.Size > smallSegment {
		in.index, err = s.index(ctx, ref)
		return in, err
	}
	if in.data = s.small.take(smallIDOf(shard, ref)); in.data == nil || crc.Sum(in.data) != ref.CRC {
		if in.data, err = s.client.load(ctx, ref.Key); err != nil {
			return in, err
		}
	}
	if got := crc.Sum(in.data); got != ref.CRC || int64(len(in.data)) != ref.Size {
		err = meta.Errorf(meta.ErrCorrupt, "checksum mismatch: got %08x over %d bytes, want %08x over %d", got, len(in.data), ref.CRC, ref.Size)
	} else if in.index, err = segment.ParseTail(in.data[ref.IndexAt:], ref.Size); err == nil {
		err = isThat(in.index, ref)
	}
	return in, s.client.name(notCorrupt(err), ref, 0, ref.Size, ref.FirstOffset, ref.NextOffset)
}

// inputState returns the shard state that is stored in an input.
func (s *Store) inputState(ctx context.Context, in *openSegment) ([]byte, error) {
	if in.data == nil {
		return s.state(ctx, in.ref, in.index)
	}
	return in.data[in.index.StateAt:][:in.index.StateLen], nil
}
