package feed

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// This file turns records into copies, and reads the origin of a copy.

// The headers of a copy. A producer's own headers with the prefix are left out.
const (
	headerPrefix      = queue.SourcePrefix
	headerIncarnation = headerPrefix + "incarnation"
	headerShard       = headerPrefix + "shard"
	headerLineage     = headerPrefix + "lineage"
	headerOffset      = headerPrefix + "offset"
	headerWritten     = headerPrefix + "written" // See [writtenHeader].
	headerKey         = headerPrefix + "key"
	headerOmitted     = queue.OmittedHeader
	headerRecovered   = queue.RecoveredHeader
)

const (
	// partBytes bounds a part and a message, unless they have only one copy.
	partBytes = 1 << 20
	// maxCopy is the size of the largest copy. It is also the bound on its number of headers.
	maxCopy = batch.MaxBatch - 4<<10
	// The sizes that count for a copy with the headers above, and for a further header, besides their bytes.
	copyOverhead, headerOverhead = 512, 40
	// maxTime keeps the create times of a batch close enough for their differences to be encoded.
	maxTime = 1 << 61
)

// copies is a part with its records, which share no memory with the log.
type copies struct {
	Part
	records []batch.Record
	bytes   int
	last    meta.Micros // The append time of the last batch that was looked at.
	due     meta.Micros // The latest due time of the records.

	omitValues bool
	maxValue   int
	name       []byte
	origin     [3]batch.Header
	written    batch.Header // For the records of the last batch.
	recovered  meta.Offset  // An undelete has brought back the records below this offset.
}

func newCopies(p Part, omitValues bool, maxValue int) *copies {
	return &copies{Part: p, omitValues: omitValues, maxValue: maxValue, name: []byte(p.ID.Stream.String()), origin: [...]batch.Header{
		numberHeader(headerIncarnation, uint64(p.ID.Incarnation)), numberHeader(headerShard, uint64(p.ID.Shard)), numberHeader(headerLineage, uint64(p.Lineage)),
	}}
}

func numberHeader(key string, n uint64) batch.Header {
	return batch.Header{Key: key, Value: strconv.AppendUint(nil, n, 10)}
}

// writtenHeader tells an entry from any other that its shard has had at the same offset. The lineage alone does not,
// because an abandon may keep the entry of a deposed leader.
func writtenHeader(e *entry.Header) batch.Header {
	sum := sha256.Sum256(appendNumbers(make([]byte, 0, 24), uint64(e.Lineage), uint64(e.Epoch), uint64(e.Time)))
	return batch.Header{Key: headerWritten, Value: hex.AppendEncode(nil, sum[:8])}
}

// addPage extends an empty part by as much of a page as fits.
func (c *copies) addPage(codec *batch.Codec, page *reader.Page) {
	whole := true
	for i := 0; i < len(page.Entries) && whole; i++ {
		whole = c.addBatch(codec, &page.Entries[i])
	}
	if whole {
		c.Next = page.Next
	}
	c.Copies = len(c.records)
	absent := c.Next - c.From - meta.Offset(c.Copies)
	for _, aborted := range page.Aborted {
		if first, next := max(aborted.First, c.From), min(aborted.Next, c.Next); first < next {
			absent -= min(next-first, absent)
		}
	}
	c.Removed = uint64(absent)
}

func (c *copies) addBatch(codec *batch.Codec, e *entry.Entry) (whole bool) {
	c.last = e.Time
	c.written = writtenHeader(&e.Header)
	at := e.Offset
	for r, err := range codec.BoundedRecords(e.Payload) {
		if err != nil && !errors.Is(err, batch.ErrTooManyHeaders) {
			break // No reader can decode the rest. It counts as removed, and must not block the source.
		}
		if at >= c.From && !c.add(at, &r, err != nil) {
			return false
		}
		at++
	}
	return true
}

// add appends the copy of a record, unless the part is full.
func (c *copies) add(at meta.Offset, r *batch.Record, tooLarge bool) bool {
	size, content, omitted := copyOverhead+len(c.name), len(r.Value), ""
	for _, h := range r.Headers {
		content += headerOverhead + len(h.Key) + len(h.Value)
	}
	if size+len(r.Key) > maxCopy {
		r.Key, tooLarge = nil, true
	}
	switch size += len(r.Key); {
	case c.omitValues:
		omitted = "setting"
	case tooLarge || len(r.Value) > c.maxValue || size+content > maxCopy:
		omitted = queue.OmittedForSize
	default:
		size += content
	}
	if c.bytes > 0 && c.bytes+size > partBytes {
		return false
	}
	out := batch.Record{Key: c.name, Time: min(max(r.Time, -maxTime), maxTime), Headers: make([]batch.Header, 0, 6)}
	out.Headers = append(append(out.Headers, c.origin[:]...), numberHeader(headerOffset, uint64(at)))
	out.Headers = append(out.Headers, c.written)
	if at < c.recovered {
		out.Headers = append(out.Headers, batch.Header{Key: headerRecovered, Value: []byte("true")})
	}
	if r.Key != nil {
		out.Headers = append(out.Headers, batch.Header{Key: headerKey, Value: bytes.Clone(r.Key)})
	}
	if omitted != "" {
		out.Headers = append(out.Headers, batch.Header{Key: headerOmitted, Value: []byte(omitted)})
	} else {
		out.Value = bytes.Clone(r.Value)
		for _, h := range r.Headers {
			if !strings.HasPrefix(strings.ToLower(h.Key), headerPrefix) {
				out.Headers = append(out.Headers, batch.Header{Key: h.Key, Value: bytes.Clone(h.Value)})
			}
		}
	}
	if due := queue.DueTimeOf(r.Headers, c.last); due != 0 {
		out.Headers = withDueTime(out.Headers, due)
		c.due = max(c.due, due)
	}
	c.records, c.bytes, c.Next = append(c.records, out), c.bytes+size, at+1
	return true
}

// withDueTime makes a copy due when its original is. A delay would count from the append time of the copy, and a copy
// without the original's headers would be due at once.
func withDueTime(headers []batch.Header, due meta.Micros) []batch.Header {
	isDelay := func(h batch.Header) bool { return h.Key == batch.DelayHeader }
	isTime := func(h batch.Header) bool { return h.Key == batch.DeliverAtHeader }
	if slices.ContainsFunc(headers, isTime) && !slices.ContainsFunc(headers, isDelay) {
		return headers
	}
	headers = slices.DeleteFunc(slices.DeleteFunc(headers, isDelay), isTime)
	return append(headers, batch.Header{Key: batch.DeliverAtHeader, Value: time.UnixMicro(int64(due)).UTC().AppendFormat(nil, time.RFC3339Nano)})
}

// originOf returns the source of a copy, and its offset there.
func originOf(v *batch.View) (Source, meta.Offset) {
	number := func(header string) uint64 {
		n, _ := strconv.ParseUint(string(v.Header(header)), 10, 64) // Only [copies.add] writes these.
		return n
	}
	id := meta.ShardID{Incarnation: meta.Incarnation(number(headerIncarnation)), Shard: uint32(number(headerShard))}
	id.Stream.Namespace, id.Stream.Name, _ = strings.Cut(string(v.Key), "/")
	return Source{id, meta.Lineage(number(headerLineage))}, meta.Offset(number(headerOffset))
}

// HasIdentity reports whether a copy has the header from which its job gets the id of the original record.
// Copies from before format level 5 lack it.
func HasIdentity(r *batch.Record) bool { return headerOf(r, headerWritten) != nil }

// AppendIdentity appends what identifies the original of such a copy, which is the same in every copy of it. The ids
// of jobs depend on the result, so it must never change.
func AppendIdentity(b []byte, r *batch.Record) []byte {
	b = append(b, r.Key...)
	for _, name := range [...]string{headerIncarnation, headerShard, headerWritten, headerOffset} {
		b = append(append(b, ' '), headerOf(r, name)...)
	}
	return b
}

// OriginFilter returns the text of a [queue.Filter] for the copies of a source's record. Their key names the source.
func OriginFilter(id meta.ShardID, offset meta.Offset) string {
	return fmt.Sprintf("%s=%d,%s=%d,%s=%d", headerIncarnation, id.Incarnation, headerShard, id.Shard, headerOffset, offset)
}

// LineageOf returns the lineage that the source of a copy had.
func LineageOf(r *batch.Record) meta.Lineage { return meta.Lineage(numberOf(r, headerLineage)) }

func numberOf(r *batch.Record, header string) uint64 {
	n, _ := strconv.ParseUint(string(headerOf(r, header)), 10, 64) // Only [copies.add] writes these.
	return n
}

func headerOf(r *batch.Record, name string) []byte {
	for _, h := range r.Headers {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}
