package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/cli/migrate/convert"
	"github.com/varve-io/varve/services/internal/cli/migrate/source"
)

// unverified is no leader epoch, not even the unknown one.
const unverified = -2

// partition is what a mover knows of the copy of a partition. One goroutine uses it at a time.
type partition struct {
	progress *varvev1.CopyProgress
	// verified is the leader epoch in which the source's log was seen to continue the progress.
	verified int32
	// bytesPerOffset is from the last range that had records. It is 0 if there has been none.
	bytesPerOffset float64
	// draining says that the partition is copied to its end, also if the last segment is small.
	draining bool
}

func newPartition() *partition { return &partition{verified: unverified, draining: true} }

// adopt takes the progress from Varve.
func (p *partition) adopt(progress *varvev1.CopyProgress) {
	if progress.GetNextOffset() != p.progress.GetNextOffset() {
		p.verified = unverified
	}
	p.progress = progress
}

func (p *partition) next() int64 { return int64(p.progress.GetNextOffset()) }

// behind returns how many offsets of the source are not copied.
func (p *partition) behind(at *source.Partition) int64 {
	return max(at.Stable-max(p.next(), at.Start), 0)
}

// due reports whether a range is to be stored now. Segments are never merged, so a small rest waits at the source.
func (p *partition) due(at *source.Partition, policy policy) bool {
	overdue := time.Since(p.progress.GetCompleteTime().AsTime()) >= policy.wait
	if p.next() >= at.Stable {
		p.draining = false
		return policy.compacted && overdue && p.next() == at.Stable // The copy must prove that it keeps up.
	}
	p.draining = p.draining || overdue
	return p.draining || p.bytesPerOffset == 0 || float64(p.behind(at))*p.bytesPerOffset >= float64(policy.segmentBytes)
}

// errEnded says that another command has stopped or promoted the copy.
var errEnded = errors.New("the copy has ended")

// advance copies the ranges of a partition that are due. It begins no second one after the deadline.
func (m *Mover) advance(ctx context.Context, t *topic, at *source.Partition, surveyed, deadline time.Time) error {
	p := t.partitions[at.Number]
	for first := true; first || time.Now().Before(deadline); first = false {
		if err := m.verify(ctx, t, at, p); err != nil {
			return err
		}
		if !p.due(at, t.policy) {
			return nil
		}
		before := p.next()
		err := m.copyRange(ctx, t, at, surveyed, false)
		if errors.Is(err, sdk.ErrInvalid) {
			if err = m.copyRange(ctx, t, at, surveyed, true); errors.Is(err, sdk.ErrInvalid) {
				return fatal{err}
			}
		}
		if err != nil || p.next() == before {
			return err
		}
	}
	return nil
}

// verify returns a [fatal] if the source has lost offsets that the copy has.
func (m *Mover) verify(ctx context.Context, t *topic, at *source.Partition, p *partition) error {
	short := at.End < p.next() // The copy may also have read on since the survey.
	if p.verified == at.Epoch && !short {
		return nil
	}
	end, copied := int64(-1), p.progress.GetSourceEpoch()
	if copied >= 0 && at.Epoch >= copied {
		var err error
		if end, err = m.opts.Source.EpochEnd(ctx, &t.Topic, at, copied); err != nil {
			return err
		}
	}
	if end < 0 && (short || 0 <= at.Epoch && at.Epoch < copied) {
		var err error
		if end, err = m.confirmedEnd(ctx, t, at, copied); err != nil {
			return err
		}
	}
	if 0 <= end && end < p.next() {
		return fatalf("the source was truncated to offset %d, after the copy had reached offset %d", end, p.next())
	}
	p.verified = at.Epoch
	return nil
}

// confirmedEnd returns a partition's end from a new survey, which no other mover can be ahead of.
func (m *Mover) confirmedEnd(ctx context.Context, t *topic, at *source.Partition, copied int32) (int64, error) {
	s, err := m.opts.Source.Survey(ctx, func(name string) bool { return name == t.Name })
	if err != nil {
		return 0, err
	}
	if len(s.Topics) != 1 || int(at.Number) >= len(s.Topics[0].Partitions) {
		return 0, errors.New("it has disappeared from the source")
	}
	now := s.Topics[0].Partitions[at.Number]
	if now.Err != nil {
		return 0, now.Err
	}
	if now.Epoch != at.Epoch {
		return 0, errors.New("its leader has changed")
	}
	if 0 <= now.Epoch && now.Epoch < copied { // A broker's metadata can be behind.
		return 0, fmt.Errorf("it has leader epoch %d, but the copy has a batch of epoch %d: was the topic created again?", now.Epoch, copied)
	}
	return now.End, nil
}

// copyRange stores the next range of a partition. For small, see [convert.Converter.Pieces].
func (m *Mover) copyRange(ctx context.Context, t *topic, at *source.Partition, surveyed time.Time, small bool) error {
	p := t.partitions[at.Number]
	r, err := m.readRange(ctx, t, at, surveyed, small)
	if err != nil {
		return err
	}
	answer, err := write(ctx, m, m.target.Append, r)
	if err != nil {
		return err
	}
	if answer.GetEnded() {
		return errEnded
	}
	if !answer.GetStored() {
		p.adopt(answer.GetShard())
		return nil
	}
	before, offsets := p.progress, r.GetNextOffset()-max(r.GetFirstOffset(), r.GetStartOffset())
	p.progress = answer.GetShard()
	if len(r.GetBatches()) > 0 {
		p.bytesPerOffset = float64(len(r.GetBatches())) / float64(offsets)
	}
	m.offsets.Add(int64(offsets))
	m.records.Add(int64(p.progress.GetRecords() - before.GetRecords()))
	m.bytes.Add(int64(len(r.GetBatches())))
	if before.GetOvertaken() == 0 && p.progress.GetOvertaken() > 0 {
		m.warnf("topic %s, partition %d: the source has deleted offsets %d to %d before they were copied; the copy continues at its new start",
			t.Name, at.Number, r.GetFirstOffset(), r.GetStartOffset()-1)
	}
	return nil
}

// readRange fetches batches until they fill a segment or reach the stable offset.
func (m *Mover) readRange(ctx context.Context, t *topic, at *source.Partition, surveyed time.Time, small bool) (*varvev1.AppendCopyRequest, error) {
	progress := t.partitions[at.Number].progress
	r := &varvev1.AppendCopyRequest{
		Stream: t.copy.GetStream(), Incarnation: t.copy.GetIncarnation(), Shard: uint32(at.Number),
		FirstOffset: progress.GetNextOffset(), NextOffset: progress.GetNextOffset(), SourceEpoch: progress.GetSourceEpoch(), CompleteTime: progress.GetCompleteTime(),
	}
	hasKeys := progress.GetRecords() > 0
	if start := uint64(at.Start); start > r.GetFirstOffset() { // The promotion hides all earlier records too.
		r.StartOffset, r.NextOffset = start, start
		r.SourceEpoch = -1
		hasKeys = false
	}
	if !hasKeys {
		r.CompleteTime = timestamppb.Now()
	}
	for full := false; !full && int64(r.GetNextOffset()) < at.Stable; hasKeys = hasKeys || len(r.GetBatches()) > 0 {
		fetched, err := m.opts.Source.Fetch(ctx, &t.Topic, at, int64(r.GetNextOffset()), t.policy.segmentBytes-len(r.GetBatches()))
		if err != nil {
			return nil, err
		}
		pieces, err := m.converter.Pieces(fetched, int64(r.GetNextOffset()), small)
		if errors.Is(err, convert.ErrUnfit) {
			return nil, fatal{err}
		}
		if err != nil {
			return nil, err
		}
		if len(pieces) == 0 {
			return stalled(r)
		}
		if hasKeys && t.policy.mayLackDeletes(pieces, r.GetCompleteTime().AsTime()) {
			return nil, errStale
		}
		full = fill(r, pieces, t.policy.segmentBytes)
	}
	if int64(r.GetNextOffset()) >= at.Stable && r.GetCompleteTime().AsTime().Before(surveyed) {
		r.CompleteTime = timestamppb.New(surveyed)
	}
	return r, nil
}

// stalled ends a range after a fetch that has returned nothing.
func stalled(r *varvev1.AppendCopyRequest) (*varvev1.AppendCopyRequest, error) {
	if r.GetNextOffset() == r.GetFirstOffset() {
		return nil, fmt.Errorf("the source returns no batch at offset %d", r.GetNextOffset())
	}
	return r, nil
}

// mayLackDeletes reports whether the source can have removed a null value from pieces that were just fetched. Every one
// of those that matters was written, or first compacted, after the copy was last complete.
func (p policy) mayLackDeletes(pieces []convert.Piece, complete time.Time) bool {
	if !p.tooLate(complete) {
		return false
	}
	for _, piece := range pieces {
		if piece.Cleaned {
			return true
		}
	}
	return false
}

// fill adds pieces to a range, and reports whether it is full. Only a single batch makes it exceed the limit.
func fill(r *varvev1.AppendCopyRequest, pieces []convert.Piece, limit int) (full bool) {
	if r.Batches == nil {
		size := 0
		for _, piece := range pieces {
			size += len(piece.Batch)
		}
		r.Batches = make([]byte, 0, min(size, limit))
	}
	for _, piece := range pieces {
		if len(r.Batches) > 0 && len(r.Batches)+len(piece.Batch) > limit {
			return true
		}
		r.Batches = append(r.Batches, piece.Batch...)
		r.NextOffset, r.SourceEpoch = uint64(piece.Next), piece.Epoch
	}
	return len(r.Batches) >= limit-limit/8 // Another fetch would bring little.
}
