package reader

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/storage/compaction"
	"github.com/varve-io/varve/tiering"
)

// This file hides the copies that a feed has of purged streams. They are left out of a page like aborted records.

// maxLastWindow bounds the offsets of which [Cursor.FindLast] keeps the ranges in memory.
const maxLastWindow = 1 << 16

// Purges is the list of purged streams. Only Confirm blocks.
type Purges interface {
	// Confirmed reports whether the list is known to have every purge that has returned.
	Confirmed() bool
	// Confirm waits briefly for that, and fails otherwise.
	Confirm(context.Context) error
	// Version is 0 while the list is empty. It changes whenever the list grows.
	Version() uint64
	// Hides reports whether a record of a feed is a copy from a purged stream.
	Hides(copied *batch.View) bool
}

// purgeFilter is what a reader knows of the purges that concern its shard. The zero value has not looked yet.
type purgeFilter struct {
	known  bool
	purges Purges // It is nil unless the shard belongs to a feed.
}

// load finds out whether the shard belongs to a feed, unless that is known, and confirms the list of a feed.
func (f *purgeFilter) load(ctx context.Context, s *Service, id meta.ShardID) error {
	if !f.known && s.opts.Purges != nil {
		purges, err := s.opts.Purges(ctx, id)
		if err != nil {
			return err
		}
		*f = purgeFilter{known: true, purges: purges}
	}
	if f.purges == nil {
		return nil
	}
	return f.purges.Confirm(ctx)
}

// confirmed is false only for a loaded feed whose list of purges may be incomplete.
func (f *purgeFilter) confirmed() bool { return f.purges == nil || f.purges.Confirmed() }

// version returns 0 if nothing can be hidden.
func (f *purgeFilter) version() uint64 {
	if f.purges == nil {
		return 0
	}
	return f.purges.Version()
}

// apply removes the purged copies from a page that was read from an offset. With run, the page keeps no entry
// after a gap. After an error it is empty.
func (f *purgeFilter) apply(codec *batch.Codec, p *Page, from meta.Offset, run bool) error {
	version := f.version()
	if version == 0 || version == p.filtered {
		return nil
	}
	visible := func(v *batch.View) bool {
		if !f.purges.Hides(v) {
			return true
		}
		p.leaveOut(meta.Offset(v.Offset))
		return false
	}
	var kept []entry.Entry
	next := from
	keep := func(part entry.Entry) (more bool) {
		if run && part.Offset > next {
			p.Next = part.Offset
			return false
		}
		if end := NextOffset(part); end > from {
			kept = append(kept, part)
			next = end
		}
		return true
	}
	for _, e := range p.Entries {
		more, err := compaction.Split(codec, e, visible, keep)
		if err != nil {
			p.Entries = nil
			p.Next = from
			return meta.Errorf(meta.ErrCorrupt, "the feed's batch at offset %d cannot be checked for purged copies: %v", e.Offset, err)
		}
		if !more {
			break
		}
	}
	// A page that is filtered again gets ranges between its earlier ones.
	slices.SortFunc(p.Aborted, func(a, b tiering.OffsetRange) int { return cmp.Compare(a.First, b.First) })
	p.Entries = kept
	p.filtered = version
	return nil
}

// leaveOut adds an offset to the page's aborted ranges, unless the last one has it.
func (p *Page) leaveOut(offset meta.Offset) {
	if n := len(p.Aborted); n > 0 {
		if last := &p.Aborted[n-1]; last.First <= offset && offset <= last.Next {
			last.Next = max(last.Next, offset+1)
			return
		}
	}
	p.Aborted = append(p.Aborted, tiering.OffsetRange{First: offset, Next: offset + 1})
}

// Purges returns the list by which a located shard is filtered. It is nil unless the shard belongs to a feed.
func (p *Passive) Purges() Purges { return p.filter.purges }

// HideNewlyPurged applies the purges since a page was read to what is left of it from an offset on.
func (p *Passive) HideNewlyPurged(page *Page, from meta.Offset) error {
	return p.filter.apply(&p.service.codec, page, from, false)
}

// findLastCopies is [Cursor.FindLast] for a feed with hidden copies, which only reading can count.
func (c *Cursor) findLastCopies(ctx context.Context, n uint64, ends Ends) (meta.Offset, error) {
	if n >= uint64(ends.Tail-ends.Start) {
		return ends.Start, nil
	}
	at, missing := ends.Tail, meta.Offset(n)
	for window := min(missing, maxLastWindow); missing > 0 && at > ends.Start; window = min(2*window, maxLastWindow) {
		from := at - min(window, at-ends.Start)
		ranges, err := c.visibleRanges(ctx, from, at)
		if outside, trimmed := errors.AsType[*meta.OffsetOutOfRange](err); trimmed && from < outside.Start {
			ends.Start = outside.Start
			continue
		}
		if err != nil {
			return 0, err
		}
		for _, r := range slices.Backward(ranges) {
			if missing <= r.Next-r.First {
				return r.Next - missing, nil
			}
			missing -= r.Next - r.First
		}
		at = from
	}
	return max(at, ends.Start), nil
}

// visibleRanges returns the offsets from one up to another at which the cursor returns records.
func (c *Cursor) visibleRanges(ctx context.Context, from, until meta.Offset) (ranges []tiering.OffsetRange, _ error) {
	for from < until {
		page, err := c.Read(ctx, from, searchBytes)
		if err != nil {
			return nil, err
		}
		for _, e := range page.Entries {
			if e.Offset < until {
				ranges = append(ranges, tiering.OffsetRange{First: max(e.Offset, from), Next: min(NextOffset(e), until)})
			}
		}
		c.Release()
		if page.Next <= from {
			break
		}
		from = page.Next
	}
	return ranges, nil
}

func errBlocksHidden(id meta.ShardID) error {
	return meta.Errorf(meta.ErrNotFound, "the segments of shard %s may hold copies from purged streams: use a read session", id)
}
