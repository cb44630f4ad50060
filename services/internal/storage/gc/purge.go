package gc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/tiering"
)

const (
	purgeWorkers = 64
	// pollEvery is how often the catalog is read while purges are open, so that the share of a
	// broker that has died is taken over soon.
	pollEvery = 5 * time.Second
	// takeoverRounds is after how many intervals the other brokers help with an open purge.
	takeoverRounds = 3
	// maxUnbegun is at how many purges that it has yet to begin a broker stops reading their list.
	maxUnbegun = 10_000
)

// purger writes the tombstones and deletes the objects of deleted streams.
type purger struct {
	opts   Options
	report *reporter
	plan   purgePlan
	wake   chan struct{}
	pace   *rate.Limiter // Of batches that are not full.
	// deletedObjects is set by each purge that deletes an object, and cleared by a batch that skips the pace.
	deletedObjects atomic.Bool
}

func newPurger(opts Options, report *reporter) *purger {
	return &purger{
		opts: opts, report: report, plan: purgePlan{takeover: takeoverRounds * opts.Interval}, wake: make(chan struct{}, 1),
		pace: rate.NewLimiter(rate.Every(min(opts.Interval, gatherFor)), batchBurst),
	}
}

func (p *purger) busy() bool { return p.plan.deleting() }

// run starts the steps that the plan allows, and keeps the plan up to date, until ctx ends.
func (p *purger) run(ctx context.Context) error {
	progress := job.Track(ctx, job.Purge, patience, func() int { return p.plan.summary(time.Now()).open })
	defer progress.Close()
	var workers sync.WaitGroup
	defer workers.Wait()
	results := make(chan []stepResult)
	deliver := func(some ...stepResult) {
		select {
		case results <- some:
		case <-ctx.Done():
		}
	}
	watchFrom := make(chan meta.Revision, 1)
	workers.Go(func() { p.watch(ctx, watchFrom) })
	timer := time.NewTimer(0)
	defer timer.Stop()
	var next, earliest time.Time // of the next refresh
	refreshIn := func(d time.Duration) {
		if d = max(d, time.Until(earliest)); d < time.Until(next) {
			next = time.Now().Add(d)
			timer.Reset(d)
		}
	}
	for {
		select {
		case <-timer.C:
			began := time.Now()
			pause := p.refresh(ctx, watchFrom)
			// A long list must not be read again for each purge that is added to it.
			earliest, next = time.Now().Add(min(4*time.Since(began), pollEvery)), time.Now().Add(pause)
			timer.Reset(pause)
		case <-p.wake:
			refreshIn(0)
		case some := <-results:
			for _, r := range some {
				if errors.Is(r.err, ErrWait) {
					progress.Note(ctx, job.ErrAgain)
				} else {
					progress.Note(ctx, r.err)
				}
				if pause := p.plan.done(r, time.Now()); pause > 0 {
					refreshIn(pause)
				}
			}
		case <-ctx.Done():
			return nil
		}
		for steps := p.nextBatch(); len(steps) > 0; steps = p.nextBatch() {
			if len(steps) >= tombstone.MinBatch {
				workers.Go(func() { deliver(p.takeBatch(ctx, steps)...) })
				continue
			}
			for _, s := range steps {
				workers.Go(func() { deliver(p.take(ctx, s)) })
			}
		}
		for s, ok := p.plan.next(needsDeletes, purgeWorkers); ok; s, ok = p.plan.next(needsDeletes, purgeWorkers) {
			workers.Go(func() { deliver(p.take(ctx, s)) })
		}
	}
}

// refresh reads the open purges, and returns when to do so again at the latest.
func (p *purger) refresh(ctx context.Context, watchFrom chan meta.Revision) time.Duration {
	reading, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	rows, brokers, at, err := p.readOpen(reading)
	var keeping []catalog.SnapshotRow
	if err == nil && len(rows) > 0 {
		keeping, err = snapshots(reading, p.opts.Catalog)
	}
	taking := errors.Is(err, ErrWait)
	if err != nil && !taking {
		_ = p.report.failed(ctx, opPurge, err)
		return min(p.opts.Interval, pollEvery)
	}
	p.plan.update(rows, brokers, keeping, taking, time.Now())
	select {
	case <-watchFrom:
	default:
	}
	watchFrom <- at
	if p.plan.summary(time.Now()).open > 0 {
		return min(p.opts.Interval, pollEvery)
	}
	return p.opts.Interval
}

// readOpen returns the first open purges, and a revision from before it read them.
func (p *purger) readOpen(ctx context.Context) (rows []catalog.PurgeRow, brokers roster, at meta.Revision, err error) {
	if at, err = p.opts.Catalog.Revision(ctx); err != nil {
		return nil, brokers, 0, err
	}
	unbegun := 0
	for page, err := range p.opts.Catalog.Purges().Pages(ctx, "") {
		if err == nil && len(rows) == 0 {
			brokers, err = readRoster(ctx, p.opts)
		}
		if err != nil {
			return nil, brokers, 0, err
		}
		rows, unbegun = append(rows, page...), unbegun+p.plan.unbegun(page, brokers)
		if unbegun >= maxUnbegun {
			return append(rows, p.plan.after(page[len(page)-1])...), brokers, at, nil
		}
	}
	return rows, brokers, at, nil
}

// watch wakes the purger when any broker opens a purge. A watch that breaks is resumed from the
// revision of a new refresh.
func (p *purger) watch(ctx context.Context, from chan meta.Revision) {
	for {
		select {
		case at := <-from:
			p.opts.Catalog.Purges().Watch(ctx, at, func() { job.Notify(p.wake) })
		case <-ctx.Done():
			return
		}
		job.Sleep(ctx, time.Second)
		job.Notify(p.wake)
	}
}

// take does one step of a purge.
func (p *purger) take(ctx context.Context, s step) stepResult {
	defer job.Begin(ctx, job.Collector)()
	r, op := stepResult{step: s}, opPurge
	if s.state == needsTombstone {
		writing, cancel := context.WithTimeout(ctx, bucketTimeout)
		defer cancel()
		op, r.err = opTombstone, p.opts.Store.Tombstones().Secure(writing, idOf(s.row).tombstone(), false)
	} else {
		r.keptBy, r.err = p.purge(ctx, s.row, s.batched)
	}
	if r.err != nil {
		_ = p.report.failed(ctx, op, fmt.Errorf("stream %s, incarnation %d: %w", s.row.Stream, s.row.Incarnation, r.err))
	}
	return r
}

// purge deletes an incarnation's objects and closes the purge. If snapshots keep some objects,
// the purge stays open, and it returns the snapshots that exist.
func (p *purger) purge(ctx context.Context, row catalog.PurgeRow, batched bool) (keptBy []catalog.SnapshotRow, err error) {
	if p.opts.Host.MayUpload(row.Stream, row.Incarnation) {
		return nil, ErrWait
	}
	if err := p.prepare(ctx, row, true); err != nil {
		return nil, err
	}
	total, keptBy, err := p.sweep(ctx, row, batched)
	if total.Deleted > 0 {
		p.deletedObjects.Store(true)
	}
	if err != nil || total.Kept > 0 {
		return keptBy, err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := p.opts.Catalog.Purges().Finish(ctx, row); err != nil {
		return nil, err
	}
	p.report.purges.Inc()
	return nil, nil
}

// prepare deletes the dependents of an incarnation, and with note hands it to the compactor.
func (p *purger) prepare(ctx context.Context, row catalog.PurgeRow, note bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*stepTimeout)
	defer cancel()
	if p.opts.DeleteDependents != nil {
		err = p.opts.DeleteDependents(ctx, row.Stream, row.Incarnation)
	}
	if err == nil && note && p.opts.PurgePacks != nil {
		err = p.opts.PurgePacks(ctx, row.Purge)
	}
	return err
}

// sweep lists and deletes all objects of an incarnation. It has no deadline, because a large
// stream takes long, but each of its requests has one.
func (p *purger) sweep(ctx context.Context, row catalog.PurgeRow, batched bool) (total tiering.SweepResult, consulted []catalog.SnapshotRow, err error) {
	defer p.report.batchSize()
	req := tiering.IncarnationRequest{Stream: row.Stream, Incarnation: row.Incarnation, Batched: batched}
	if !row.Whole {
		req.Pins = func(ctx context.Context) ([]tiering.Pin, error) {
			ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
			defer cancel()
			keeping, err := snapshots(ctx, p.opts.Catalog)
			if err != nil {
				return nil, err
			}
			pins, err := p.opts.Host.Pins(ctx, keeping, row.Stream, row.Incarnation)
			if len(pins) > 0 && len(consulted) == 0 {
				consulted = keeping // Later snapshots do not contain a deleted stream.
			}
			return pins, err
		}
	}
	for {
		r, err := p.opts.Store.SweepIncarnation(ctx, req)
		if errors.Is(err, meta.ErrConflict) { // The tombstone has been folded, or removed from the bucket.
			writing, cancel := context.WithTimeout(ctx, bucketTimeout)
			err = p.opts.Store.Tombstones().Put(writing, idOf(row).tombstone())
			cancel()
			if err == nil {
				r, err = p.opts.Store.SweepIncarnation(ctx, req)
			}
		}
		if err != nil {
			return total, nil, err
		}
		total.Deleted, total.Kept, total.Failed = total.Deleted+r.Deleted, total.Kept+r.Kept, total.Failed+r.Failed
		if req.After = r.After; r.After == "" {
			break
		}
	}
	if total.Failed > 0 {
		err = meta.Errorf(meta.ErrUnavailable, "the bucket did not delete some of its objects; check that this broker may delete them")
	}
	return total, consulted, err
}
