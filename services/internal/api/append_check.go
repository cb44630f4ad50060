package api

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/queue"
	"github.com/varve-io/varve/services/internal/table"
)

// Views is [batch.Codec.Views] within the bound.
func (c *batchCodec) Views(data []byte, each func(*batch.View) bool) error {
	if c.enter(data) {
		defer c.leave()
	}
	return c.Codec.Views(data, each)
}

// validateBatch checks every property of a batch that readers rely on.
func (s Records) validateBatch(ctx context.Context, st *Stream, shard uint32, data []byte) error {
	info, err := s.codec.ValidateAppend(data, int(st.Effective.MaxRecordBytes))
	if err != nil {
		return err
	}
	return s.checkRecords(ctx, st, shard, data, info)
}

// checkRecords refuses a valid batch if compaction, a table or a queue would lose one of its records.
func (s Records) checkRecords(ctx context.Context, st *Stream, shard uint32, data []byte, info batch.Info) error {
	if !st.Config.Compact && !info.Delayed {
		return nil
	}
	var now meta.Micros
	if info.Delayed {
		if err := s.catalog.Require(ctx, catalog.FeatureQueueOptions, "a delayed record"); err != nil {
			return err
		}
		now = s.broker.Clock().LikelyTime()
	}
	var refusal error
	index, keys := -1, table.Config{ID: st.Shard(shard), Shards: st.Shards}
	err := s.codec.Views(data, func(r *batch.View) bool {
		index++
		if st.Config.Compact && r.Key == nil {
			refusal = meta.Invalidf("record %d has no key: stream %s is compacted, so every record needs one", index, st.Name)
			return false
		}
		if st.Config.Table {
			refusal = keys.CheckKey(r.Key)
		}
		if info.Delayed && refusal == nil {
			refusal = checkDelay(st, r, now)
		}
		if refusal != nil {
			refusal = fmt.Errorf("record %d: %w", index, refusal)
		}
		return refusal == nil
	})
	return cmp.Or(err, refusal)
}

// checkDelay refuses a delay that is malformed, or after which the stream may no longer have the record.
func checkDelay(st *Stream, r *batch.View, now meta.Micros) error {
	due, err := queue.DueTime(r.Header(batch.DelayHeader), r.Header(batch.DeliverAtHeader), now)
	outlasts := func(d time.Duration) bool { return d != 0 && int64(due-now) >= d.Microseconds() }
	switch c := &st.Effective; {
	case err != nil || due <= now:
		return err
	case outlasts(queue.MaxSchedule):
		return meta.Invalidf("the record is due more than a year from now: use a shorter delay")
	case outlasts(c.RetentionAge):
		return meta.Invalidf("the delay outlasts the retention of stream %s, which is %s: use a shorter delay, or raise --retention-age",
			st.Name, unit.Duration(c.RetentionAge))
	case outlasts(c.TTL), c.ExpiresAt != 0 && due >= c.ExpiresAt:
		return meta.Invalidf("stream %s may expire before the record is due: use a shorter delay, or a stream without an expiry", st.Name)
	}
	return nil
}
