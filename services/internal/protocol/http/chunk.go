package http

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// source is a shard, and the way in which its records are encoded.
type source struct {
	id     meta.ShardID
	format format
	sse    bool
	feed   bool
	// renewal is how often a reader must read to keep the stream from expiring.
	renewal time.Duration
}

// chunk is a run of records, encoded for a response. Only its atomic fields change once it is shared.
type chunk struct {
	from     meta.Offset
	next     position
	nextText string
	// data is a response body. For SSE it is a data event, or nil if the records hold no bytes.
	data    []byte
	records int
	size    int // The bytes that a reader is charged.

	shards   uint32 // Of the stream.
	upToDate bool   // next was the tail.
	closed   bool   // next is the end of a closed shard.

	// These fields are for the chunks of a fanout.
	purged   func() bool // Reports whether a purge has hidden some of the records since. It is nil except in a feed.
	added    time.Time
	taken    atomic.Bool // The charge for the fanout's read has covered a reader.
	followed atomic.Bool // The fanout has a newer chunk.
}

// empty reports whether a live reader would learn nothing from the chunk.
func (c *chunk) empty() bool { return c.next.offset == c.from && !c.closed }

// outdated reports whether the chunk has records that no reader may get any more.
func (c *chunk) outdated() bool { return c.purged != nil && c.purged() }

// etag returns a tag that changes whenever the response for a URL does. Compaction and purges change
// only the number of records.
func (c *chunk) etag() string {
	state := "more"
	if c.closed {
		state = "closed"
	} else if c.upToDate {
		state = "tail"
	}
	return fmt.Sprintf(`"%s:%x:%x:%s"`, c.nextText, c.from, c.records, state)
}

// request returns the request that reads from a start.
func (src source) request(start recordapi.Start) recordapi.ReadRequest {
	ref := api.StreamRef{Name: src.id.Stream.String(), Incarnation: new(src.id.Incarnation)}
	return recordapi.ReadRequest{ShardRef: api.ShardRef{Stream: ref, Shard: src.id.Shard}, Start: start, AllowGaps: true, StopAtTransaction: true}
}

// requestAt returns the request that reads from a position.
func (src source) requestAt(p position) recordapi.ReadRequest {
	r := src.request(recordapi.Start{Origin: recordapi.FromOffset, Offset: p.offset})
	r.Lineage = new(p.lineage)
	return r
}

// readChunk reads and encodes records. A page also ends where the archive or the log does, so an
// unlimited request that has not reached the tail goes on for a few pages.
func (s *Server) readChunk(ctx context.Context, by api.Caller, src source, r recordapi.ReadRequest) (*chunk, error) {
	ctx, loaded := s.api.BeginResponse(ctx)
	defer loaded.Release() // The caller charges the chunk.
	page, err := s.api.Records.Read(ctx, by, r)
	if err != nil {
		return nil, err
	}
	c := &chunk{from: page.Offset}
	if r.Start.Origin == recordapi.FromOffset { // The page may begin after a gap.
		c.from = min(c.from, r.Start.Offset)
	}
	records := page.Records
	c.add(page)
	for pages := 1; r.MaxRecords == nil && !c.upToDate && pages < chunkPages && c.size+recordMemory*c.records < chunkBytes; pages++ {
		page, err := s.api.Records.Read(ctx, by, src.requestAt(c.next))
		if err != nil || page.Lineage != c.next.lineage || page.Next == c.next.offset && !page.CaughtUp() {
			break // The next read meets the error, if it lasts.
		}
		records = append(records, page.Records...)
		c.add(page)
	}
	if src.feed {
		copies := make([]*batch.Record, len(records))
		for i := range records {
			copies[i] = &records[i].Record
		}
		c.purged = s.api.PurgeCheck(copies)
	}
	c.nextText, c.data = c.next.String(), src.format.encode(&s.bodies, src.id.Shard, records)
	if body := c.data; src.sse {
		if src.format == formatText {
			if body, err = s.wholeCharacters(ctx, by, src, c); err != nil {
				return nil, err
			}
		}
		if c.data = nil; len(records) > 0 && len(body) > 0 {
			c.data = src.format.dataEvent(body, c.nextText)
		}
	}
	return c, nil
}

// add extends the chunk's range by a page.
func (c *chunk) add(page *recordapi.Page) {
	c.next, c.shards = position{page.Incarnation, page.Shard, page.Lineage, page.Next}, page.Shards
	c.closed = page.Final()
	c.upToDate = c.closed || page.CaughtUp() && !page.AlmostFinal()
	c.records += len(page.Records)
	c.size += page.ChargedBytes()
}
