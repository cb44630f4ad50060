package queue

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
)

// page holds the records of a shard from one offset up to another. Records of the source stream
// are held as letters too, whose ID is their offset.
type page struct {
	first, next meta.Offset
	letters     []Letter
	bytes       int
	skipAborted func(meta.Offset) meta.Offset
}

// The limits of the pages below the cursor.
const olderPages, olderBytes = 32, 4 << 20

// pageCache holds the last page that was read at the cursor, and those below it that were used last.
type pageCache struct {
	fresh page
	older []page
}

// find returns a page that covers an offset, or nil. It is valid until the next call.
func (c *pageCache) find(offset meta.Offset) *page {
	if c.fresh.covers(offset) {
		return &c.fresh
	}
	for i, p := range c.older {
		if p.covers(offset) {
			copy(c.older[1:], c.older[:i])
			c.older[0] = p
			return &c.older[0]
		}
	}
	return nil
}

func (c *pageCache) add(p page, atCursor bool) {
	if atCursor {
		c.fresh = p
		return
	}
	c.older = slices.Insert(c.older, 0, p)
	for n := len(c.older); n > olderPages || n > 1 && c.bytes()-c.fresh.bytes > olderBytes; n-- {
		c.older = slices.Delete(c.older, n-1, n)
	}
}

func (c *pageCache) bytes() int {
	n := c.fresh.bytes
	for i := range c.older {
		n += c.older[i].bytes
	}
	return n
}

func (p *page) covers(offset meta.Offset) bool { return p.first <= offset && offset < p.next }

// find returns the record at an offset that the page covers. If there is none, it returns nil and
// the offset after the gap.
func (p *page) find(offset meta.Offset) (*Letter, meta.Offset) {
	i, found := slices.BinarySearchFunc(p.letters, offset, func(l Letter, o meta.Offset) int { return cmp.Compare(l.ID, o) })
	switch {
	case found:
		return &p.letters[i], offset + 1
	case i < len(p.letters):
		return nil, p.letters[i].ID
	}
	return nil, p.next
}

// read returns a page that covers an offset below the tail of a shard that this broker leads.
func (s *Service) read(ctx context.Context, q Ref, id meta.ShardID, from meta.Offset, maxBytes int) (page, error) {
	records, err := s.host.Read(ctx, id, from, maxBytes)
	if err != nil {
		return page{}, err
	}
	if records.Next <= from {
		return page{}, meta.Errorf(meta.ErrUnavailable, "shard %s does not have offset %d yet: try again", id, from)
	}
	p := page{first: from, next: records.Next, letters: make([]Letter, len(records.List)), skipAborted: records.SkipAborted}
	for i, r := range records.List {
		l := &p.letters[i]
		p.bytes += r.Size()
		if !id.Stream.Internal() {
			*l = Letter{ID: meta.Offset(r.Offset), Record: r}
			continue
		}
		if *l, err = decodeLetter(r); err != nil {
			return page{}, err
		}
		if l.Omitted { // The record is large, so it ends the page.
			p.next, p.letters = l.ID+1, p.letters[:i+1]
			return p, s.readOmitted(ctx, q, l)
		}
	}
	return p, nil
}

// readOmitted fills in a letter from the source stream, if that still has the record.
func (s *Service) readOmitted(ctx context.Context, q Ref, l *Letter) error {
	reply, err := Ask(ctx, s.host.Route, q, q.shard(l.Shard), FetchRequest{Offset: meta.Offset(l.Offset)})
	if err != nil {
		return err
	}
	if found := reply.Result; found != nil && found.AppendTime == l.AppendTime {
		l.Record, l.Omitted = found.Record, false
		l.referenced = true
	}
	return nil
}

// fetch implements [FetchRequest].
func (s *Service) fetch(ctx context.Context, q Ref, id meta.ShardID, offset meta.Offset) (*Letter, error) {
	p, err := s.read(ctx, q, id, offset, 1)
	if isTrimmed(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if l, _ := p.find(offset); l != nil {
		return new(*l), nil // A copy does not keep the rest of the page in memory.
	}
	return nil, nil
}

func isTrimmed(err error) bool {
	_, ok := errors.AsType[*meta.OffsetOutOfRange](err)
	return ok
}
