package recordapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/feature/table"
)

// validateBatch checks every property of a batch that readers rely on. Unless wait is set, it may return broker.ErrWouldWait.
func (s Records) validateBatch(ctx context.Context, st *api.Stream, shard uint32, data []byte, wait bool) error {
	info, err := s.codec.ValidateAppend(data, int(st.Effective.MaxRecordBytes))
	if err != nil {
		return err
	}
	return s.checkEach(ctx, st, shard, data, info, nil, wait)
}

// maxInvalidRecords bounds the length of [InvalidRecords].
const maxInvalidRecords = 10_000

// InvalidRecord is a record for which its batch is refused.
type InvalidRecord struct {
	Index int // Within the batch.
	Err   error
}

// InvalidRecords is the error of a batch with at least one invalid record.
type InvalidRecords struct{ Records []InvalidRecord }

// Error implements error.
func (e *InvalidRecords) Error() string { return e.Unwrap().Error() }

// Unwrap returns the error of the first record.
func (e *InvalidRecords) Unwrap() error { return e.Records[0].Err }

// ErrCreateTime says that a record's create time is further from the broker's time than its topic allows.
var ErrCreateTime = meta.Invalidf("the timestamp is out of range")

// timeRange is a closed range of create times, in milliseconds.
type timeRange struct{ first, last int64 }

// allowedTimes returns the create times that a topic accepts now, or nil for all.
func (s Records) allowedTimes(c *api.StreamConfig) *timeRange {
	both := c.Properties["message.timestamp.difference.max.ms"]
	before := cmp.Or(c.Properties["message.timestamp.before.max.ms"], both)
	after := cmp.Or(c.Properties["message.timestamp.after.max.ms"], both)
	limited := before != "" || after != ""
	if !limited || c.TimestampTypes().AppendTime {
		return nil
	}
	now := int64(s.broker.Clock().LikelyTime() / 1000)
	return &timeRange{now - timeLimit(before), now + min(timeLimit(after), math.MaxInt64-now)}
}

// timeLimit parses a limit in milliseconds. One that is not set allows every time.
func timeLimit(text string) int64 {
	if text == "" {
		return math.MaxInt64
	}
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return ms
}

// checkRecords is checkEach for the batch of a Kafka client.
func (s Records) checkRecords(ctx context.Context, st *api.Stream, shard uint32, data []byte, info batch.Info, wait bool) error {
	return s.checkEach(ctx, st, shard, data, info, s.allowedTimes(&st.Config), wait)
}

// checkEach refuses a valid batch if compaction, a table or a queue would lose one of its records, or if a
// record's create time is outside times, which may be nil.
func (s Records) checkEach(ctx context.Context, st *api.Stream, shard uint32, data []byte, info batch.Info, times *timeRange, wait bool) error {
	if !st.Config.Compact && !info.Delayed && times == nil {
		return nil
	}
	var now meta.Micros
	if info.Delayed {
		now = s.broker.Clock().LikelyTime()
	}
	keys := table.Config{ID: st.Shard(shard), Shards: st.Shards}
	var longest time.Duration // The longest delay, which the record at longestIndex has.
	var longestIndex int
	check := func(index int, r *batch.View) (err error) {
		switch {
		case st.Config.Compact && r.Key == nil:
			return meta.Invalidf("record %d has no key: stream %s is compacted, so every record needs one", index, st.Name)
		case times != nil && r.Time != -1 && (r.Time < times.first || r.Time > times.last): // -1 means none.
			err = fmt.Errorf("%w: it is %d, and the topic accepts %d to %d now", ErrCreateTime, r.Time, times.first, times.last)
		case st.Config.Table:
			err = keys.CheckKey(r.Key)
		}
		if info.Delayed && err == nil {
			var delay time.Duration
			if delay, err = checkDelay(r, now); delay > longest {
				longest, longestIndex = delay, index
			}
		}
		if err != nil {
			return fmt.Errorf("record %d: %w", index, err)
		}
		return nil
	}
	var invalid []InvalidRecord
	index := 0
	err := s.codec.Views(data, func(r *batch.View) bool {
		if err := check(index, r); err != nil {
			invalid = append(invalid, InvalidRecord{index, err})
		}
		index++
		return len(invalid) < maxInvalidRecords
	})
	if err != nil {
		return err
	}
	if invalid != nil {
		return &InvalidRecords{invalid}
	}
	if longest == 0 {
		return nil
	}
	err = s.checkOutlasting(ctx, st, now, longest, wait)
	if errors.Is(err, meta.ErrInvalid) {
		return &InvalidRecords{[]InvalidRecord{{longestIndex, fmt.Errorf("record %d: %w", longestIndex, err)}}}
	}
	return err
}

// checkDelay returns the time until a record is due. It refuses a delay that is malformed or too long.
func checkDelay(r *batch.View, now meta.Micros) (time.Duration, error) {
	due, err := queue.DueTime(r.Header(batch.DelayHeader), r.Header(batch.DeliverAtHeader), now)
	switch {
	case err != nil:
		return 0, err
	case due <= now:
		return 0, nil
	case int64(due-now) >= queue.MaxSchedule.Microseconds():
		return 0, meta.Invalidf("the record is due more than a year from now: use a shorter delay")
	}
	return time.Duration(due-now) * time.Microsecond, nil
}

// checkOutlasting refuses a delay after which the stream may no longer have the record. Retention and expiry wait for a
// queue, so this concerns only a stream that has none yet, or whose queues all let their jobs expire.
func (s Records) checkOutlasting(ctx context.Context, st *api.Stream, now meta.Micros, delay time.Duration, wait bool) error {
	outlasts := func(d time.Duration) bool { return d != 0 && delay >= d }
	var problem, otherwise string
	switch c := &st.Effective; {
	case outlasts(c.RetentionAge):
		problem = fmt.Sprintf("the delay outlasts the retention of stream %s, which is %s", st.Name, unit.Duration(c.RetentionAge))
		otherwise = "use a shorter delay, or raise --retention-age"
	case outlasts(c.TTL), c.ExpiresAt != 0 && now+meta.Micros(delay.Microseconds()) >= c.ExpiresAt:
		problem = fmt.Sprintf("stream %s may expire before the record is due", st.Name)
		otherwise = "or use a shorter delay"
	default:
		return nil
	}
	if _, known := s.queued.Get(st.Shard(0)); known {
		return nil
	}
	if !wait {
		return broker.ErrWouldWait
	}
	hasQueue, err := s.broker.HasQueue(ctx, &st.StreamRow)
	if err != nil {
		return err
	}
	if !hasQueue {
		return meta.Invalidf("%s, and no queue would keep the record: create the queue first with `varve queue configure`, %s", problem, otherwise)
	}
	if err := s.catalog.Require(ctx, catalog.FeatureSafeDefaults, "a delay that outlasts the stream's retention or expiry"); err != nil {
		return err
	}
	keeps, err := s.broker.KeepsJobs(ctx, &st.StreamRow)
	if err != nil {
		return err
	}
	if !keeps {
		return meta.Invalidf("%s, and every queue of the stream lets its jobs expire: run `varve queue configure --expire-jobs=false`, %s", problem, otherwise)
	}
	s.queued.Put(st.Shard(0), struct{}{})
	return nil
}
