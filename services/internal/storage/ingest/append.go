package ingest

import (
	"context"
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Chunk is a range of a partition, which becomes one segment.
type Chunk struct {
	// First is where the copy has got to, and Next where it will continue. An offset between them that is in no batch is a gap.
	First, Next meta.Offset
	// Start, if it is above First, says that the source has deleted the offsets below it.
	Start meta.Offset
	// Batches follow each other without framing. Each has its base offset, and no gap inside. The call may change them.
	Batches []byte

	SourceEpoch int32       // See [catalog.ShardCopy].
	Complete    meta.Micros // It never lowers [catalog.ShardCopy.Complete].
}

// offsets returns the range of the chunk's segment, which may be empty.
func (c *Chunk) offsets() tiering.OffsetRange {
	return tiering.OffsetRange{First: max(c.First, c.Start), Next: c.Next}
}

// Append adds a chunk that continues the row of a shard, and returns the new progress. The error is a [meta.ErrConflict]
// if the row has changed meanwhile.
func (s *Service) Append(ctx context.Context, stream catalog.StreamRow, row catalog.ShardRow, c Chunk) (catalog.ShardCopy, error) {
	offsets := c.offsets()
	if offsets.Next < offsets.First || offsets.Next > meta.MaxOffset {
		return catalog.ShardCopy{}, meta.Invalidf("offsets %d to %d are not a valid range", offsets.First, offsets.Next)
	}
	entries, records, err := s.entriesOf(c.Batches, offsets, row.Copy.Segment.LastTime)
	if err != nil {
		return catalog.ShardCopy{}, err
	}
	progress := advanced(*row.Copy, c, records)
	if offsets.Next > offsets.First {
		err = s.addSegment(ctx, stream, row, offsets, entries, &progress)
	}
	if err == nil {
		err = s.migrations.Advance(ctx, row, progress)
	}
	if err != nil {
		s.purgeIfDeleted(ctx, stream)
	}
	return progress, err
}

// advanced returns the progress after a chunk, without its segment.
func advanced(p catalog.ShardCopy, c Chunk, records uint64) catalog.ShardCopy {
	if c.Start > c.First {
		p.Start = c.Start
		if p.Complete != 0 {
			p.Overtaken += uint64(c.Start - c.First)
		}
	}
	p.Next = c.Next
	p.Records += records
	p.SourceEpoch = c.SourceEpoch
	p.Complete = max(p.Complete, c.Complete)
	return p
}

// addSegment uploads entries, and enters their segment into the progress.
func (s *Service) addSegment(
	ctx context.Context, stream catalog.StreamRow, row catalog.ShardRow, offsets tiering.OffsetRange, entries []entry.Entry, progress *catalog.ShardCopy,
) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, bucketTimeout, errBucketTimeout)
	defer cancel()
	defer func() { err = explainTimeout(ctx, stream.Name, err) }()
	previous := row.Copy.Segment
	if previous.Key == "" {
		if err := s.saveJournal(ctx, stream.Name); err != nil {
			return err
		}
	}
	if _, err := s.publish(ctx, stream, row); err != nil {
		return err
	}
	ref, err := s.opts.Store.UploadFilled(ctx, segmentOf(row, offsets, entries, meta.MicrosOf(s.opts.Now())))
	if err != nil {
		return err
	}
	progress.Parent = previous.NextLSN
	progress.Segment = catalog.CopiedSegment(ref)
	progress.Mark = ref.NextLSN
	progress.Bytes += uint64(ref.Size)
	return nil
}

// segmentOf gives entries their places in a shard. As in a log, each segment begins with the LSN of the previous mark.
func segmentOf(row catalog.ShardRow, offsets tiering.OffsetRange, entries []entry.Entry, now meta.Micros) tiering.FilledSegment {
	previous := row.Copy.Segment
	f := tiering.FilledSegment{Shard: row.ID, Lineage: row.Lineage, FirstLSN: max(previous.NextLSN, 1), Offsets: offsets, Entries: entries}
	f.NextLSN = max(f.FirstLSN+meta.LSN(len(entries)), row.Copy.Mark) + 1
	for i := range entries {
		entries[i].Lineage = row.Lineage
		entries[i].LSN = f.FirstLSN + 1 + meta.LSN(i)
	}
	// A range without records ends at the source's end, so it is new. With an older time, retention would remove it too soon.
	f.FirstTime = max(previous.LastTime, now)
	f.LastTime = f.FirstTime
	if len(entries) > 0 {
		f.FirstTime = entries[0].Time
		f.LastTime = entries[len(entries)-1].Time
	}
	f.State = replica.CopiedState(f.NextLSN, row.Copy.Start, offsets.Next, f.LastTime, nil).Encode()
	return f
}

// entriesOf validates batches, and returns their entries without lineage and LSN. Last is the append time before them.
func (s *Service) entriesOf(batches []byte, offsets tiering.OffsetRange, last meta.Micros) (entries []entry.Entry, records uint64, _ error) {
	now, next := meta.MicrosOf(s.opts.Now()), offsets.First
	for len(batches) > 0 {
		one, err := cutBatch(&batches)
		if err != nil {
			return nil, 0, err
		}
		base := meta.Offset(binary.BigEndian.Uint64(one))
		one, info, err := s.codec.Normalize(one, batch.MaxRaw)
		if err != nil {
			return nil, 0, meta.Invalidf("the batch at offset %d cannot be stored: %w", base, err)
		}
		if base < next || base >= offsets.Next || meta.Offset(info.Count) > offsets.Next-base {
			return nil, 0, meta.Invalidf("the batch at offset %d with %d records is not within offsets %d to %d", base, info.Count, next, offsets.Next)
		}
		if info.Producer.Idempotent() {
			batch.SetProducer(one, batch.NoProducer())
		}
		batch.SetBase(one, int64(base), int32(tiering.FillEpoch))
		last = max(last, appendTime(info.MaxTime, now))
		entries = append(entries, entry.Entry{
			Header:  entry.Header{Kind: entry.Batch, Level: entry.Level, Epoch: tiering.FillEpoch, Offset: base, Time: last},
			Payload: one, PayloadSum: batch.Sum(one),
		})
		next = base + meta.Offset(info.Count)
		records += uint64(info.Count)
	}
	return entries, records, nil
}

// cutBatch takes the first batch off a sequence.
func cutBatch(batches *[]byte) ([]byte, error) {
	const lengthAt, lengthEnd = 8, 12
	b := *batches
	if len(b) < batch.HeaderSize {
		return nil, meta.Invalidf("the last %d bytes are too few for a batch", len(b))
	}
	size := lengthEnd + uint64(binary.BigEndian.Uint32(b[lengthAt:]))
	if size > uint64(len(b)) {
		return nil, meta.Invalidf("the last batch has %d of its %d bytes", len(b), size)
	}
	*batches = b[size:]
	return b[:size:size], nil
}

// appendTime lets a batch keep its age: it returns the largest timestamp, or the present if that is earlier or there is none.
func appendTime(millis int64, now meta.Micros) meta.Micros {
	if millis < 0 || millis > int64(now/1000) {
		return now
	}
	return max(meta.Micros(millis*1000), 1)
}
