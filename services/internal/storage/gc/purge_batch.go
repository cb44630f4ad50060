package gc

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/tiering"
)

const (
	// batchSize is the most purges that share their requests, and parallelBatches how many full batches run at once.
	batchSize, parallelBatches = 1024, 4
	// After a burst, a batch that is not full begins only once in gatherFor; see [purger.allowPartialBatch].
	batchBurst, gatherFor = 16, 10 * time.Second
)

// nextBatch returns the purges whose tombstones are to be written together, if it is time for that.
func (p *purger) nextBatch() (steps []step) {
	const limit = batchSize * parallelBatches
	ready, running := p.plan.tombstones()
	if ready == 0 || running+batchSize > limit {
		return nil
	}
	if ready < batchSize && !p.allowPartialBatch() {
		return nil
	}
	for len(steps) < batchSize {
		s, ok := p.plan.next(needsTombstone, limit)
		if !ok {
			break
		}
		steps = append(steps, s)
	}
	return steps
}

// allowPartialBatch reports whether a batch that is not full may begin now, and counts it if so.
//
// Waiting for a fuller batch saves requests only for streams without objects of their own. The others cost several
// requests each in any case. So while purges delete objects, a batch also begins whenever their workers run out of work.
func (p *purger) allowPartialBatch() bool {
	if p.pace.Allow() {
		return true
	}
	return p.plan.drained() && p.deletedObjects.Swap(false)
}

// takeBatch writes the tombstones of some purges, and finishes those that have no objects of their own.
func (p *purger) takeBatch(ctx context.Context, steps []step) []stepResult {
	defer job.Begin(ctx, job.Collector)()
	rows := make([]catalog.PurgeRow, len(steps))
	for i, s := range steps {
		rows[i] = s.row
	}
	writing, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	var finished map[purgeID]bool
	err := tombstone.Secure(writing, p.opts.Store, tombstonesOf(rows), true)
	if err != nil {
		_ = p.report.failed(ctx, opTombstone, fmt.Errorf("stream %s and %d others: %w", rows[0].Stream, len(rows)-1, err))
	} else {
		var failure error // Each purge then continues alone.
		finished, failure = p.finishEmpty(ctx, rows)
		_ = p.report.failed(ctx, opPurge, failure)
	}
	results := make([]stepResult, len(steps))
	for i, s := range steps {
		s.batched = err == nil
		results[i] = stepResult{step: s, finished: finished[idOf(s.row)], err: err}
	}
	return results
}

func tombstonesOf(rows []catalog.PurgeRow) []meta.Tombstone {
	tombstones := make([]meta.Tombstone, len(rows))
	for i, row := range rows {
		tombstones[i] = idOf(row).tombstone()
	}
	return tombstones
}

func (p *purger) finishEmpty(ctx context.Context, rows []catalog.PurgeRow) (map[purgeID]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	rows = slices.DeleteFunc(rows, func(row catalog.PurgeRow) bool { return p.opts.Host.MayUpload(row.Stream, row.Incarnation) })
	used, err := tiering.HaveObjects(ctx, p.opts.Store, tombstonesOf(rows))
	if err != nil {
		return nil, err
	}
	rows = slices.DeleteFunc(rows, func(row catalog.PurgeRow) bool { return used[idOf(row).tombstone()] })
	finished := map[purgeID]bool{}
	var preparing errgroup.Group
	preparing.SetLimit(purgeWorkers)
	for i, row := range rows {
		finished[idOf(row)] = true
		// The first note makes sure that the catalog knows of the packs. FinishPurges writes the other plain ones.
		preparing.Go(func() error { return p.prepare(ctx, row, i == 0 || row.Whole) })
	}
	if err = preparing.Wait(); err == nil {
		err = p.opts.Catalog.Purges().FinishAll(ctx, rows)
	}
	if err != nil {
		return nil, err
	}
	p.report.purges.Add(float64(len(rows)))
	return finished, nil
}
