package recordapi

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// This file serves topics with message.timestamp.type=LogAppendTime. Every batch is stored with both
// kinds of time, so the config only selects the one that Kafka clients see.

func showsAppendTime(c *api.StreamConfig) bool {
	return strings.Contains(string(c.Properties), "message.timestamp.type=LogAppendTime")
}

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
	switch {
	case err != nil:
		return nil, err
	case !showsAppendTime(&st.Config) && r.Kind == OffsetCreated:
		return shard.FindCreated(ctx, s.codec, head, r.Time)
	case !showsAppendTime(&st.Config):
		return shard.FindLargestCreated(ctx, s.codec, head)
	case r.Kind == OffsetCreated:
		return searchAppendTime(ctx, shard, head, func(t int64) bool { return t >= r.Time })
	}
	var latest int64
	if _, err := searchAppendTime(ctx, shard, head, func(t int64) bool { latest = max(latest, t); return false }); err != nil {
		return nil, err
	}
	return searchAppendTime(ctx, shard, head, func(t int64) bool { return t >= latest })
}

// searchAppendTime bisects a shard for the first record whose append time in milliseconds is late enough.
func searchAppendTime(ctx context.Context, shard *reader.Passive, head reader.Head, late func(int64) bool) (found *reader.Created, _ error) {
	low, err := shard.Start(ctx)
	for high := head.Tail; err == nil && low < high; shard.Release() {
		middle := low + (high-low)/2
		var page reader.Page
		page, err = firstPage(ctx, shard, middle, high)
		if len(page.Entries) == 0 {
			high = middle
		} else if e := page.Entries[0]; late(int64(e.Time / 1000)) {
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
