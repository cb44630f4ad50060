package recordapi

import (
	"context"
	"encoding/binary"
	"hash/crc32"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/tiering"
)

// This file serves topics with message.timestamp.type=LogAppendTime. Every batch is stored with both
// kinds of time, so the config only selects the one that Kafka clients see. See [catalog.TimestampTypes].

// setAppendTime gives a copy of an entry's batch header the entry's time.
func setAppendTime(header []byte, e *entry.Entry) {
	const checksumAt, attributesAt, latestTimeAt, appendTimeBit = 17, 21, 35, 1 << 3
	header[attributesAt+1] |= appendTimeBit
	binary.BigEndian.PutUint64(header[latestTimeAt:], uint64(e.Time/1000))
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Update(crc32.Checksum(header[attributesAt:batch.HeaderSize], table), table, e.Payload[batch.HeaderSize:])
	binary.BigEndian.PutUint32(header[checksumAt:], sum)
}

// findByTime implements [OffsetCreated] and [OffsetLargestCreated].
func (s Records) findByTime(ctx context.Context, shard *reader.Passive, head reader.Head, r *OffsetRequest) (*reader.Created, error) {
	release, err := s.reserveSearch(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	st, err := s.broker.Streams().Get(ctx, shard.ID().Stream, shard.ID().Incarnation)
	if err != nil {
		return nil, err
	}
	parts, err := divideByTimestampType(ctx, shard, head, st.Config.TimestampTypes())
	if err != nil {
		return nil, err
	}
	var best *reader.Created
	for _, part := range parts {
		found, err := s.findInPart(ctx, shard, head, part, r)
		if err != nil {
			return nil, err
		}
		if found == nil {
			continue
		}
		if r.Kind == OffsetCreated {
			return found, nil
		}
		if best == nil || found.Time > best.Time {
			best = found
		}
	}
	return best, nil
}

// timestampPart is a range of a shard whose records have one type of timestamp.
type timestampPart struct {
	tiering.OffsetRange
	appendTime bool
}

// divideByTimestampType returns the parts of a shard in order. The first begins at offset 0.
func divideByTimestampType(ctx context.Context, shard *reader.Passive, head reader.Head, types catalog.TimestampTypes) ([]timestampPart, error) {
	var parts []timestampPart
	var first meta.Offset
	periods := types.Periods()
	for i, period := range periods {
		rest := tiering.OffsetRange{First: first, Next: head.Tail}
		if i+1 < len(periods) {
			later, err := searchAppendTime(ctx, shard, rest, func(t meta.Micros) bool { return t >= periods[i+1].From })
			if err != nil {
				return nil, err
			}
			if later != nil {
				rest.Next = later.Offset
			}
		}
		if rest.Next > rest.First {
			parts = append(parts, timestampPart{rest, period.AppendTime})
			first = rest.Next
		}
	}
	return parts, nil
}

// findInPart is findByTime within one part.
func (s Records) findInPart(ctx context.Context, shard *reader.Passive, head reader.Head, part timestampPart, r *OffsetRequest) (*reader.Created, error) {
	switch {
	case !part.appendTime && r.Kind == OffsetCreated:
		return shard.FindCreated(ctx, s.codec, head, part.OffsetRange, r.Time)
	case !part.appendTime:
		return shard.FindLargestCreated(ctx, s.codec, head, part.OffsetRange)
	}
	wanted := r.Time
	if r.Kind == OffsetLargestCreated {
		wanted = 0
		note := func(t meta.Micros) bool {
			wanted = max(wanted, int64(t/1000))
			return false // The search then ends at the last record.
		}
		if _, err := searchAppendTime(ctx, shard, part.OffsetRange, note); err != nil {
			return nil, err
		}
	}
	return searchAppendTime(ctx, shard, part.OffsetRange, func(t meta.Micros) bool { return int64(t/1000) >= wanted })
}

// searchAppendTime bisects a range of a shard for the first record whose append time is late enough.
func searchAppendTime(ctx context.Context, shard *reader.Passive, within tiering.OffsetRange, late func(meta.Micros) bool) (found *reader.Created, _ error) {
	low, err := shard.Start(ctx)
	low = max(low, within.First)
	for high := within.Next; err == nil && low < high; shard.Release() {
		middle := low + (high-low)/2
		var page reader.Page
		page, err = firstPage(ctx, shard, middle, high)
		if len(page.Entries) == 0 || page.Entries[0].Offset >= within.Next {
			high = middle
		} else if e := page.Entries[0]; late(e.Time) {
			found, high = &reader.Created{Offset: max(low, e.Offset), Time: int64(e.Time / 1000)}, min(middle, e.Offset)
		} else {
			low = reader.NextOffset(e)
		}
	}
	return found, err
}

// firstPage reads the first batch from an offset on. It gives up at end, if compaction has left none so far.
func firstPage(ctx context.Context, shard *reader.Passive, from, end meta.Offset) (reader.Page, error) {
	for {
		page, err := shard.Read(ctx, from, 1)
		if err != nil || len(page.Entries) > 0 || page.Next >= end {
			return page, err
		}
		if page.Next <= from {
			return page, meta.Errorf(meta.ErrUnavailable, "shard %s changed during the search: try again", shard.ID())
		}
		from = page.Next
	}
}
