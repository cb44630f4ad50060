package snapshot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// absentWait is how long the snapshot of an upgrade waits for brokers that are down. It would miss the newest
	// records of the shards that have no leader without them. A broker that is gone for good never returns.
	absentWait = time.Minute
	// baselineRetry is the pause after the first attempt at that snapshot. Later ones grow to absentWait.
	baselineRetry = time.Second
)

// RecordBaseline takes the snapshot that follows an upgrade to [catalog.BaselineLevel], and returns once one is kept
// or none is due. Every broker runs it, because the one that has upgraded the catalog may have been killed.
func (s *Service) RecordBaseline(ctx context.Context) error {
	due, err := s.opts.Catalog.Baseline().NeedsSnapshot(ctx)
	if err == nil && !due {
		return nil
	}
	s.awaitAbsentBrokers(ctx)
	return job.Periodic{Name: job.Snapshot, Pass: s.recordBaseline, Every: absentWait, Retry: job.Backoff{First: baselineRetry, Max: absentWait}}.Run(ctx)
}

// awaitAbsentBrokers returns when all brokers that have ever started are registered, or after absentWait.
func (s *Service) awaitAbsentBrokers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, absentWait)
	defer cancel()
	for ctx.Err() == nil {
		job.Sleep(ctx, baselineRetry)
		absent, err := s.opts.Catalog.Features().AbsentBrokers(ctx)
		if err == nil && len(absent) == 0 {
			return
		}
	}
}

// recordBaseline is one attempt of [Service.RecordBaseline].
func (s *Service) recordBaseline(ctx context.Context) error {
	due, err := s.opts.Catalog.Baseline().NeedsSnapshot(ctx)
	if err != nil {
		return err
	}
	if !due {
		return job.End(nil)
	}
	row, err := s.TakeAndWait(ctx)
	if errors.Is(err, meta.ErrConflict) {
		s.opts.Host.CleanSoon() // The broker that has begun the other snapshot may have been killed.
		return job.ErrAgain
	}
	if err != nil {
		return err
	}
	if row.State != catalog.SnapshotKept {
		return fmt.Errorf("snapshot %s, which is to record the upgrade in the bucket, was not completed", row.ID)
	}
	return job.End(nil)
}
