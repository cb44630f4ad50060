package recordapi

import (
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// Page is a run of consecutive records of one shard, and the shard's ends when it was read.
// Its bytes are shared with other readers and must not be modified.
type Page struct {
	Incarnation   meta.Incarnation
	Lineage       meta.Lineage
	Shard, Shards uint32

	Offset meta.Offset // Where this page was read from.
	Next   meta.Offset // Where the next page starts.
	Gaps   bool        // Records may be compacted or aborted before or between those of the page.

	Start, Tail meta.Offset
	TailKnown   bool        // False if only the archive was read. Tail is not set then.
	Hidden      meta.Offset // So many offsets before Tail hold only open or aborted records.
	Unstable    meta.Offset // So many cannot be read until a transaction ends.
	Closed      bool        // The shard is closed, and Tail is final.

	Ordered bool // Records of the stream may have to wait for the group of the request's [GroupReader].

	Batches []StoredBatch // Set if the request asked for batches. The first may begin below Offset.
	Records []Record      // Set otherwise.

	leader *meta.NotLeader // Set if the read was forwarded, or served by a follower.
}

// CaughtUp reports whether no record follows the page, except open and aborted ones.
func (p *Page) CaughtUp() bool { return p.TailKnown && p.Next+p.Hidden >= p.Tail }

func (p *Page) hasRecords() bool { return len(p.Batches)+len(p.Records) > 0 }

// memory returns about how much memory the page takes until it has been sent. The page may be nil.
func (p *Page) memory() int64 {
	if p == nil {
		return 0
	}
	return budget.Copies*int64(p.size()) + sentRecordOverhead*int64(len(p.Records))
}

func (p *Page) advanced() bool { return p.Next > p.Offset }

// heldBack reports whether a read that is not at a limit has found nothing although committed records follow.
func (p *Page) heldBack() bool { return p.TailKnown && !p.advanced() && !p.CaughtUp() }

// Final reports whether the page reaches the end of a closed shard.
func (p *Page) Final() bool { return p.Closed && p.Next >= p.Tail }

// AlmostFinal reports whether only aborted records lie between the page and the end of a closed shard.
// A reader that stopped here would not learn that the shard is closed.
func (p *Page) AlmostFinal() bool { return p.Closed && p.Unstable == 0 && p.CaughtUp() && !p.Final() }

// StoredBatch is a batch as it is stored.
type StoredBatch struct {
	Base       meta.Offset
	Count      uint32
	AppendTime meta.Micros
	Data       []byte
}

// Record is a decoded record. Its Offset is its offset in the shard.
type Record struct {
	batch.Record
	AppendTime meta.Micros
}

// unlimited is the value of a selection's limit that was not set.
const unlimited = -1

// recordOverhead is the approximate memory that a decoded record needs beside its bytes.
const recordOverhead = 64

// sentRecordOverhead is the same for a record that a protocol has also converted to its own message.
const sentRecordOverhead = 384

// selection is the part of a shard that a read still wants.
type selection struct {
	from    meta.Offset
	records int64
	bytes   int64
	until   meta.Micros // Zero if there is no time limit.
	batches bool
	large   bool // See [ReadRequest.LargeBatches].
	space   int  // For the decoded records of one page.
}

func newSelection(r *ReadRequest) selection {
	sel := selection{records: unlimited, bytes: unlimited, batches: r.Batches, large: r.LargeBatches, space: max(decodedBytes, r.pageSize*5/4)}
	if r.MaxRecords != nil {
		sel.records = int64(min(*r.MaxRecords, uint64(meta.MaxOffset)))
	}
	if r.MaxBytes != nil {
		sel.bytes = int64(min(*r.MaxBytes, uint64(meta.MaxOffset)))
	}
	if r.Until != nil {
		sel.until = max(ceilMicros(*r.Until), 1) // 1 is before every record.
	}
	return sel
}

// full reports whether the limit on records or bytes is used up.
func (sel *selection) full() bool { return sel.records == 0 || sel.bytes == 0 }

// take adds the selected part of entries to a page and advances the selection. done reports that
// a limit was reached.
func (sel *selection) take(codec *api.BatchCodec, entries []entry.Entry, page *Page) (done bool, err error) {
	space := sel.space
	sel.reserve(entries, page)
	for i := range entries {
		e := &entries[i]
		if sel.until != 0 && e.Time >= sel.until || sel.full() {
			return true, nil
		}
		info, err := batch.Parse(e.Payload)
		if err != nil {
			return false, api.CorruptBatch(e, err)
		}
		if sel.batches && !sel.large && info.Size > batch.MaxBatch {
			if i > 0 {
				break
			}
			return false, meta.Invalidf("the batch at offset %d has %d bytes, and this client reads at most %d: upgrade the client",
				e.Offset, info.Size, batch.MaxBatch)
		}
		end := e.Offset + meta.Offset(info.Count)
		next := end
		if sel.batches {
			page.Batches = append(page.Batches, StoredBatch{Base: e.Offset, Count: uint32(info.Count), AppendTime: e.Time, Data: e.Payload})
		} else if next, err = sel.decode(codec, e, info.Compression != batch.None, &space, page); err != nil {
			return false, err
		}
		if sel.records != unlimited {
			sel.records = max(0, sel.records-int64(next-max(sel.from, e.Offset)))
		}
		sel.from, page.Next = next, next
		if next < end {
			break // The rest of the batch is for the next page.
		}
		if sel.bytes != unlimited {
			sel.bytes = max(0, sel.bytes-int64(len(e.Payload)))
		}
		if space <= 0 {
			break
		}
	}
	return sel.full(), nil
}

// reserve makes space in a page for what take will add to it.
func (sel *selection) reserve(entries []entry.Entry, page *Page) {
	if len(entries) == 0 {
		return
	}
	if sel.batches {
		page.Batches = slices.Grow(page.Batches, len(entries))
		return
	}
	last := entries[len(entries)-1]
	records := int64(reader.NextOffset(last) - max(sel.from, entries[0].Offset))
	records = min(records, int64(len(entries))*int64(reader.NextOffset(last)-last.Offset)) // There may be gaps.
	records = min(records, int64(sel.space/recordOverhead))
	if sel.records != unlimited {
		records = min(records, sel.records)
	}
	page.Records = slices.Grow(page.Records, int(max(records, 0)))
}

// decode adds the selected records of a batch to a page while they fit into space. A page gets
// at least one record. decode returns the offset of the first record that it did not take.
func (sel *selection) decode(codec *api.BatchCodec, e *entry.Entry, compressed bool, space *int, page *Page) (meta.Offset, error) {
	at, left := e.Offset, sel.records
	if compressed {
		codec.TakeSlot()
		defer codec.Leave()
	}
	for r, err := range codec.BoundedRecords(e.Payload) {
		if errors.Is(err, batch.ErrTooLarge) {
			return 0, meta.Invalidf("the batch at offset %d is too large to decode: read it in the format of batches: %w", e.Offset, err)
		}
		if err != nil {
			return 0, api.CorruptBatch(e, err)
		}
		if at >= sel.from {
			cost := recordOverhead + len(r.Key) + len(r.Value)
			for _, h := range r.Headers {
				cost += recordOverhead/2 + len(h.Key) + len(h.Value)
			}
			if left == 0 || cost > *space && len(page.Records) > 0 {
				*space = 0
				break
			}
			*space -= cost
			left--
			r.Offset = int64(at)
			if compressed {
				api.Detach(&r)
			}
			page.Records = append(page.Records, Record{r, e.Time})
		}
		at++
	}
	return at, nil
}

// ChargedBytes returns the bytes that a read of the page is charged.
func (p *Page) ChargedBytes() int { return p.size() }
