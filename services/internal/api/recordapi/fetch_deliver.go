package recordapi

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

const (
	// Shorter runs of batches, and batches that are smaller on average, are cheaper to copy than to lend.
	minLentRun, minLentBatch = 64 << 10, 4 << 10
	// maxHeldFactor bounds the memory that lent batches keep, as a multiple of their size.
	maxHeldFactor = 4
)

// Splice is read-only bytes that belong at a position of a buffer.
type Splice struct {
	At    int
	Bytes []byte
}

// Splices are ordered by position.
type Splices []Splice

// Len returns the number of their bytes.
func (all Splices) Len() (n int) {
	for _, s := range all {
		n += len(s.Bytes)
	}
	return n
}

// AppendParts appends the parts of a buffer, with the splices between them.
func (all Splices) AppendParts(parts [][]byte, buffer []byte) [][]byte {
	from := 0
	for _, s := range all {
		parts, from = append(parts, buffer[from:s.At], s.Bytes), s.At
	}
	return append(parts, buffer[from:])
}

// holdPage keeps the memory of a page, and returns its size.
type holdPage func() (bytes int, release func())

// deliverPage uses the result of a job. What does not fit is kept for the next fetch.
func (c *fetch) deliverPage(i int, head reader.Head) {
	slot := &c.slots[i]
	s, page := slot.shard, slot.shard.page
	if page.err == nil {
		page.err = s.reader.HideNewlyPurged(&page.Page, slot.next)
	}
	if page.err != nil {
		c.dropPage(s)
		c.fail(i, page.err)
		return
	}
	var hold holdPage
	if page.Cold {
		hold = s.reader.HoldCold
	}
	page.Entries = page.Entries[c.deliver(i, head, page.Entries, hold):]
	if page.from = slot.next; len(page.Entries) > 0 {
		return
	}
	c.skipGap(i, head, &page.Page)
	c.dropPage(s)
}

// skipGap moves a shard to the end of a page that has no more entries. A client that gets no batch is told how
// far that was, so that it crosses a long run of aborted records in steps.
func (c *fetch) skipGap(i int, head reader.Head, page *reader.Page) {
	slot, result, aborted := &c.slots[i], &c.results[i], len(page.Aborted) > 0
	slot.next = page.Next
	if len(result.Batches) == 0 && (aborted || slot.next >= c.end(head)) {
		result.Head, result.GapEnd, result.Aborted = c.covering(head, slot.next), slot.next, aborted
	}
	if aborted || result.GapEnd > 0 {
		slot.done, c.urgent = true, true
	}
}

// covering returns a head that includes what was read, because the read may have seen a later one.
func (c *fetch) covering(head reader.Head, next meta.Offset) reader.Head {
	stable := head.Stable()
	if !c.request.Uncommitted || head.Unstable == 0 {
		stable = max(stable, next)
	}
	head.Tail = max(head.Tail, next)
	head.Unstable = head.Tail - stable
	return head
}

// space returns how many more bytes a shard may get. It is at least 1, so that a read finds a batch.
func (c *fetch) space(i int) int {
	return max(1, min(c.request.Shards[i].MaxBytes-c.slots[i].size, c.maxBytes-c.size))
}

// deliver adds the leading entries that fit to a shard's result, and returns their number. If that
// is not all of them, the shard gets no more in this fetch, so that its result has no hole.
func (c *fetch) deliver(i int, head reader.Head, entries []entry.Entry, hold holdPage) int {
	slot, result := &c.slots[i], &c.results[i]
	n, size := 0, 0
	for ; n < len(entries); n++ {
		more := size + len(entries[n].Payload)
		if more > c.space(i) && (c.size > 0 || n > 0) {
			c.full = c.size+more > c.maxBytes
			break
		}
		size = more
	}
	if reserve := c.request.Reserve; n > 0 && reserve != nil && !reserve(size) {
		c.full, c.starved = true, true
		// A page is charged already. If its delivery needed more memory, pages could block each other.
		if n, size = 1, len(entries[0].Payload); !reserve(size) && (c.size > 0 || slot.shard.page == nil) {
			return 0
		}
	}
	if n > 0 {
		slot.next = reader.NextOffset(entries[n-1])
		c.add(i, entries[:n], size, head.Lineage, hold)
	}
	result.Head = c.covering(head, slot.next)
	c.size, slot.size = c.size+size, slot.size+size
	c.full = c.full || c.size > 0 && c.size >= c.maxBytes
	if n < len(entries) || n > 0 && slot.size >= c.request.Shards[i].MaxBytes {
		slot.done, c.urgent = true, true
	}
	return n
}

// add appends batches of that total size to a result. Of large ones it copies only the header, if it can.
func (c *fetch) add(i int, entries []entry.Entry, size int, lineage meta.Lineage, hold holdPage) {
	s, result := c.slots[i].shard, &c.results[i]
	if config, ok := c.broker.KnownConfig(s.reader.ID()); ok {
		s.timestamps = config.TimestampTypes()
	}
	lend := c.request.Lend != nil && !c.starved && hold != nil && size >= max(minLentRun, len(entries)*minLentBatch)
	if lend {
		held, release := hold()
		lend = size <= held && held <= maxHeldFactor*size && c.request.Lend(size, held)
		if lend {
			c.held, c.releases, size = c.held+held, append(c.releases, release), len(entries)*batch.HeaderSize
		} else {
			defer release()
		}
	}
	result.Batches = c.grow(result.Batches, size)
	for _, e := range entries {
		at, copied := len(result.Batches), e.Payload
		if lend {
			copied = copied[:batch.HeaderSize]
			result.Lent = append(result.Lent, Splice{At: at + len(copied), Bytes: e.Payload[len(copied):]})
		}
		result.Batches = append(result.Batches, copied...)
		batch.SetBase(result.Batches[at:], int64(e.Offset), int32(servedEpoch(&e.Header, lineage)))
		if s.timestamps.ShowsAppendTime(e.Time) {
			setAppendTime(result.Batches[at:], &e)
		}
	}
}

// grow returns the batches of a shard in a buffer that has space for n more bytes.
func (c *fetch) grow(batches []byte, n int) []byte {
	pool := c.request.Buffers
	if pool == nil || n <= cap(batches)-len(batches) {
		return slices.Grow(batches, n)
	}
	defer pool.Put(batches)
	return append(pool.Get(len(batches) + max(n, len(batches)/2))[:0], batches...)
}

// servedEpoch returns the leader epoch with which a batch is served. A client identifies its
// position by the epoch of its last batch, and a position is valid in the lineage in which it was
// read. A batch of an earlier lineage therefore gets the first epoch of the current one.
func servedEpoch(h *entry.Header, current meta.Lineage) meta.LeaderEpoch {
	if h.Lineage != current {
		return meta.LeaderEpochOf(current, 0)
	}
	return meta.LeaderEpochOf(current, h.Epoch)
}
