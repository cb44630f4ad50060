package migrate

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// Comparison is the result of comparing a promoted topic with its stream, record by record.
type Comparison struct {
	Equal uint64 `json:"equal"`
	// Compacted counts the records of a compacted topic that only one side has. Each side compacts on its own.
	Compacted uint64 `json:"compacted"`
}

// compare reads the offsets that both sides still have, up to those of the promotion. The error names the first difference.
func (m *Mover) compare(ctx context.Context, t *topic) (*Comparison, error) {
	if m.readConfigs(ctx, []*topic{t}); t.err != nil {
		return nil, t.err
	}
	t.policy = policyOf(t.configs, m.opts.SegmentBytes)
	results := make([]Comparison, min(len(t.Partitions), len(t.partitions)))
	m.inParallel(len(results), func(i int) {
		if err := m.comparePartition(ctx, t, &t.Partitions[i], &results[i]); err != nil {
			t.fail(fmt.Errorf("partition %d: %w", i, err))
		}
	})
	var sum Comparison
	for _, r := range results {
		sum.Equal += r.Equal
		sum.Compacted += r.Compacted
	}
	return &sum, t.err
}

func (m *Mover) comparePartition(ctx context.Context, t *topic, at *source.Partition, result *Comparison) error {
	shard := sdk.Shard{Stream: t.copy.GetStream(), Number: uint32(at.Number)}
	tail, err := call(ctx, m.opts.Target.CheckTail, shard)
	if err != nil {
		return err
	}
	from, end := max(at.Start, int64(tail.Start)), t.partitions[at.Number].next()
	if int64(tail.Next) < end || at.Stable < end {
		return fmt.Errorf("it was promoted at offset %d, but the stream ends at %d and the source at %d", end, tail.Next, at.Stable)
	}
	if from >= end {
		return nil
	}
	stored := m.opts.Target.Read(ctx, shard.Stream, sdk.InShard(shard.Number), sdk.InIncarnation(t.copy.GetIncarnation()),
		sdk.FromOffset(uint64(from)), sdk.UntilOffset(uint64(end)), sdk.GiveUpAfter(callTimeout))
	return result.add(m.sourceRecords(ctx, t, at, from, end), asBatchRecords(stored), t.policy.compacted)
}

// add compares two sequences of records.
func (c *Comparison) add(original, stored iter.Seq2[batch.Record, error], compacted bool) error {
	nextStored, stop := iter.Pull2(stored)
	defer stop()
	onlyOneSide := func(side string, offset int64) error {
		if !compacted {
			return fmt.Errorf("only %s has a record at offset %d", side, offset)
		}
		c.Compacted++
		return nil
	}
	have, readErr, more := nextStored()
	skipBelow := func(offset int64) error {
		for ; more && readErr == nil && have.Offset < offset; have, readErr, more = nextStored() {
			if err := onlyOneSide("Varve", have.Offset); err != nil {
				return err
			}
		}
		return readErr
	}
	for want, err := range original {
		if err != nil {
			return err
		}
		if err := skipBelow(want.Offset); err != nil {
			return err
		}
		if !more || have.Offset > want.Offset {
			if err := onlyOneSide("the source", want.Offset); err != nil {
				return err
			}
			continue
		}
		if !sameRecord(want, have) {
			return fmt.Errorf("the records at offset %d differ", want.Offset)
		}
		c.Equal++
		have, readErr, more = nextStored()
	}
	return skipBelow(1<<63 - 1)
}

func sameRecord(a, b batch.Record) bool {
	same := func(x, y []byte) bool { return bytes.Equal(x, y) && (x == nil) == (y == nil) }
	sameHeader := func(x, y batch.Header) bool { return x.Key == y.Key && same(x.Value, y.Value) }
	return a.Time == b.Time && same(a.Key, b.Key) && same(a.Value, b.Value) && slices.EqualFunc(a.Headers, b.Headers, sameHeader)
}

func asBatchRecords(records iter.Seq2[sdk.Record, error]) iter.Seq2[batch.Record, error] {
	return func(yield func(batch.Record, error) bool) {
		for r, err := range records {
			if !yield(batch.Record{Key: r.Key, Value: r.Value, Headers: r.Headers, Time: r.Time.UnixMilli(), Offset: int64(r.Offset)}, err) {
				return
			}
		}
	}
}

// sourceRecords yields the committed records of a range of offsets. A pair with an error is the last.
func (m *Mover) sourceRecords(ctx context.Context, t *topic, at *source.Partition, from, end int64) iter.Seq2[batch.Record, error] {
	const fetchBytes = 1 << 20
	return func(yield func(batch.Record, error) bool) {
		for from < end {
			fetched, err := m.opts.Source.Fetch(ctx, &t.Topic, at, from, fetchBytes)
			if err != nil {
				yield(batch.Record{}, err)
				return
			}
			records, next, err := m.converter.Records(fetched, from)
			if err == nil && next == from {
				err = fmt.Errorf("the source returns no batch at offset %d", from)
			}
			if err != nil {
				yield(batch.Record{}, err)
				return
			}
			for _, r := range records {
				if r.Offset >= end || !yield(r, nil) {
					return
				}
			}
			from = next
		}
	}
}
