package archive

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/tiering"
)

// This file measures the age and the size of a shard as Kafka does. A run is a segment or a slice.

const (
	// timestampGrace is how long records stay after their append even if their timestamps have expired, so that a
	// consumer at the tail gets them. Kafka looks for expired segments at this interval.
	timestampGrace = 5 * time.Minute
	// maxExpiredRuns bounds the runs whose timestamps one round reads. The next round follows after a second.
	maxExpiredRuns = 64
	// latestTimestamp, in milliseconds, replaces all later ones, so that sums of microseconds do not overflow. It is in the year 2248.
	latestTimestamp = 1 << 43
)

// retained returns the start offset that a retention asks for. The records below start are trimmed already.
func (r *round) retained(ctx context.Context, m *tiering.Manifest, c *catalog.StreamConfig, keep tiering.Retention, start meta.Offset, now meta.Micros) (meta.Offset, error) {
	rest := keep
	if c.KafkaRules {
		rest.Age = 0
	}
	if countsBatchBytes(c) {
		rest.Bytes = 0
	}
	to, err := r.a.opts.Store.Retained(ctx, m, rest, now)
	if err != nil {
		return 0, err
	}
	if rest.Bytes != keep.Bytes {
		bySize, err := r.retainedByBatchBytes(ctx, m, keep.Bytes)
		if err != nil {
			return 0, err
		}
		to = max(to, bySize)
	}
	if rest.Age != keep.Age {
		return r.retainedByTimestamp(ctx, m, c, max(to, start), now)
	}
	return to, nil
}

// countsBatchBytes reports whether a retention by size counts only the batches, and not the headers and indexes
// that the bucket has with them. Those take almost half of the space if the batches are small.
func countsBatchBytes(c *catalog.StreamConfig) bool {
	_, setByKafka := c.Properties["retention.bytes"]
	return c.KafkaRules || setByKafka
}

// batchBytes estimates the size of a run's batches. It does not know their number, and assumes the
// largest that is possible, so that it errs towards keeping records.
func batchBytes(run *meta.SegmentRef) uint64 {
	const smallestEntry = entry.HeaderSize + batch.HeaderSize
	size := uint64(run.Size)
	if run.IndexAt > 0 {
		size = uint64(run.IndexAt)
	}
	batches := min(uint64(run.NextLSN-run.FirstLSN), uint64(run.NextOffset-run.FirstOffset), size/smallestEntry)
	return size - batches*entry.HeaderSize
}

// retainedByBatchBytes returns the offset of the last run from which on the batches have at least limit bytes.
func (r *round) retainedByBatchBytes(ctx context.Context, m *tiering.Manifest, limit uint64) (meta.Offset, error) {
	store := r.a.opts.Store
	// The stored size is an upper bound, and is known without reading the lists of older segments.
	to, err := store.Retained(ctx, m, tiering.Retention{Bytes: limit}, 0)
	if err != nil || to == m.StartOffset {
		return to, err
	}
	var total uint64
	for run, err := range store.Runs(ctx, m, m.StartOffset) {
		if isDamage(err) { // The missing records do not count.
			break
		}
		if err != nil {
			return 0, err
		}
		total += batchBytes(&run)
	}
	to = m.StartOffset
	for run, err := range store.Runs(ctx, m, m.StartOffset) {
		if err != nil {
			return 0, err
		}
		size := batchBytes(&run)
		if total < limit+size {
			break
		}
		total -= size
		to = run.NextOffset
	}
	return to, nil
}

// retainedByTimestamp returns the offset of the first run from an offset on that has not expired.
func (r *round) retainedByTimestamp(ctx context.Context, m *tiering.Manifest, c *catalog.StreamConfig, from meta.Offset, now meta.Micros) (meta.Offset, error) {
	expired := 0
	for run, err := range r.a.opts.Store.Runs(ctx, m, from) {
		if err != nil {
			return 0, err
		}
		expiry, err := r.expiryOf(ctx, m, c, &run, now)
		if err != nil {
			return 0, err
		}
		if expiry > now {
			break
		}
		from = run.NextOffset
		if expired++; expired == maxExpiredRuns {
			break
		}
	}
	return from, nil
}

// expiryOf returns when a run expires by age. While that is certainly after now, it may return an earlier time that is after now too.
func (r *round) expiryOf(ctx context.Context, m *tiering.Manifest, c *catalog.StreamConfig, run *meta.SegmentRef, now meta.Micros) (meta.Micros, error) {
	age := meta.Micros(c.RetentionAge.Microseconds())
	if !c.KafkaRules {
		return run.LastTime + age + 1, nil
	}
	earliest := run.LastTime + min(age, meta.Micros(timestampGrace.Microseconds())) + 1
	if earliest > now {
		return earliest, nil
	}
	largest, err := r.largestTimestamp(ctx, m, c.TimestampTypes(), run)
	return max(earliest, largest+age+1), err
}

// largestTimestamp returns the largest timestamp that Kafka's clients see in a run. If the type of the
// timestamps changes within the run, it returns the largest of both types.
func (r *round) largestTimestamp(ctx context.Context, m *tiering.Manifest, types catalog.TimestampTypes, run *meta.SegmentRef) (meta.Micros, error) {
	showsAppendTime := types.ShowsAppendTime(run.FirstTime)
	changes := false
	for _, p := range types.Periods() {
		changes = changes || run.FirstTime < p.From && p.From <= run.LastTime
	}
	if showsAppendTime && !changes {
		return run.LastTime, nil
	}
	ms, err := r.largestCreateTime(ctx, m, run)
	if isDamage(err) { // Records that cannot be read must not keep all later ones for ever.
		return run.LastTime, nil
	}
	if err != nil {
		return 0, err
	}
	if ms < 0 { // No record has a timestamp.
		return run.LastTime, nil
	}
	created := meta.Micros(min(ms, latestTimestamp) * 1000)
	if changes {
		return max(created, run.LastTime), nil
	}
	return created, nil
}

// runCreateTime is the largest create time of the run that a shard's retention has looked at last, in milliseconds.
type runCreateTime struct {
	run     meta.SegmentRef
	largest int64
}

// largestCreateTime is [tiering.Store.LargestCreateTime] that remembers its result, because every round asks for the oldest run.
func (r *round) largestCreateTime(ctx context.Context, m *tiering.Manifest, run *meta.SegmentRef) (int64, error) {
	cached, _ := r.a.oldestRuns.Load(r.t)
	if known, ok := cached.(runCreateTime); ok && known.run == *run {
		return known.largest, nil
	}
	largest, err := r.a.opts.Store.LargestCreateTime(ctx, m, run)
	if err != nil {
		return math.MinInt64, err
	}
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	if !r.t.has(flagEnded) {
		r.a.oldestRuns.Store(r.t, runCreateTime{*run, largest})
	}
	return largest, nil
}

func isDamage(err error) bool {
	_, damaged := errors.AsType[*tiering.DamagedError](err)
	return damaged
}
