package ingest

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// parallelManifests is for how many shards a promotion writes at once.
const parallelManifests = 32

// End is a partition of the source as it is at the promotion.
type End struct {
	Start, Next meta.Offset
	Positions   []replica.CopiedPosition
}

// CheckEnds returns a [meta.ErrInvalid] unless a copy can be promoted with these ends, one for each shard.
func CheckEnds(s catalog.StreamShards, ends []End) error {
	name := s.Stream.Name
	if why := s.Stream.Config.Migration.Stopped; why != "" {
		return meta.Invalidf("the copy of stream %s has stopped, and cannot be promoted: %s", name, why)
	}
	if len(ends) != len(s.Shards) {
		return meta.Invalidf("stream %s has %d shards, but the request describes %d", name, len(s.Shards), len(ends))
	}
	for i, end := range ends {
		if copied := s.Shards[i].Copy.Next; copied != end.Next {
			return meta.Invalidf("shard %d of stream %s ends at offset %d, but its source at %d", i, name, copied, end.Next)
		}
		if end.Start > end.Next {
			return meta.Invalidf("shard %d of stream %s cannot start at offset %d, after its end at %d", i, name, end.Start, end.Next)
		}
		if err := replica.CheckCopiedPositions(end.Positions); err != nil {
			return fmt.Errorf("shard %d of stream %s: %w", i, name, err)
		}
	}
	return nil
}

// Promote ends a copy with ends that have passed [CheckEnds]. [Service.Open] must follow. The error is a
// [meta.ErrConflict] if a row has changed meanwhile.
func (s *Service) Promote(ctx context.Context, stream catalog.StreamShards, ends []End) (err error) {
	defer func() {
		if err != nil {
			s.purgeIfDeleted(ctx, stream.Stream)
		}
	}()
	if stream.Shards, err = s.migrations.ReserveMarks(ctx, stream); err != nil {
		return err
	}
	promoted := s.migrations.PromotedRow(stream)
	if err := s.putLastManifests(ctx, stream, catalog.EncodeStream(promoted), ends); err != nil {
		return err
	}
	return s.migrations.Promote(ctx, stream, promoted)
}

func (s *Service) putLastManifests(ctx context.Context, stream catalog.StreamShards, promoted []byte, ends []End) error {
	ctx, cancel := context.WithTimeoutCause(ctx, bucketTimeout, errBucketTimeout)
	defer cancel()
	if err := s.saveJournal(ctx, stream.Stream.Name); err != nil { // A copy without records has not waited for it yet.
		return err
	}
	now := meta.MicrosOf(s.opts.Now())
	writes, writing := errgroup.WithContext(ctx)
	writes.SetLimit(parallelManifests)
	for i, row := range stream.Shards {
		writes.Go(func() error {
			parent, err := s.publish(writing, stream.Stream, row)
			if err != nil {
				return err
			}
			c, end := row.Copy, ends[i]
			start := max(end.Start, c.Start)
			state := replica.CopiedState(c.Mark, start, c.Next, max(now, c.Segment.LastTime), end.Positions)
			_, err = s.put(writing, parent, tiering.FilledMark{
				Shard: row.ID, Lineage: row.Lineage, Mark: c.Mark, Offsets: tiering.OffsetRange{First: start, Next: c.Next},
				Row: promoted, State: state.Encode(),
			})
			return err
		})
	}
	return explainTimeout(ctx, stream.Stream.Name, writes.Wait())
}

// Open lets clients use a promoted copy whose shards are still closed, once a restore would keep it.
func (s *Service) Open(ctx context.Context, stream catalog.StreamShards) error {
	if err := s.saveJournal(ctx, stream.Stream.Name); err != nil {
		return err
	}
	if err := s.migrations.Open(ctx, stream, tiering.FillEpoch); err != nil {
		return err
	}
	shards := make([]meta.ShardID, len(stream.Shards))
	for i, row := range stream.Shards {
		shards[i] = row.ID
	}
	_ = s.opts.Catalog.Garbage().Note(ctx, shards) // Without the notes, the monthly audit finds what the copy has left over.
	return nil
}
