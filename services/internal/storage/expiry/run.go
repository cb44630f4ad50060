package expiry

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// pageSize is the number of deadlines that are read, and of streams that are deleted, at a time.
	// After the first page of a round, it is backlogPage.
	pageSize, backlogPage = 16, 128
	// maxPurging is the number of open purges at which rounds delete nothing more.
	maxPurging = 5000
	// stagger is how much later each broker acts than the one before, so that one broker usually
	// does all the work.
	stagger = 3 * time.Second
	// minPause and maxPause bound the time between two rounds while any stream has a deadline.
	minPause = time.Second
	maxPause = time.Minute
	// recoveryPause is the time between two attempts while the catalog is unavailable.
	recoveryPause = 5 * time.Second
	deleteTimeout = 30 * time.Second
)

// Run deletes expired streams, and records the uses that the catalog has missed, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var wait time.Duration
	var read meta.Revision
	rounds := job.Periodic{
		Name: job.Expiry, Spacing: minPause, Retry: job.Constant(recoveryPause), Patience: time.Hour,
		Pass: func(ctx context.Context) (err error) {
			s.known.Prune()
			wait, read, err = s.round(ctx)
			return err
		},
		Next:  func() time.Duration { return wait },
		Await: func(ctx context.Context) error { return s.opts.Catalog.Deadlines().Await(ctx, read) },
	}
	renewals := job.Periodic{Name: job.Expiry, Pass: s.recordMissed, Delay: job.UntilWoken, Wake: s.missed.added, Backlog: s.missed.len}
	return job.RunAll(ctx, rounds.Run, renewals.Run)
}

func (s *Service) page(ctx context.Context, after catalog.Deadline) ([]catalog.Deadline, meta.Revision, error) {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	size := pageSize
	if after != (catalog.Deadline{}) {
		size = backlogPage
	}
	page, revision, err := s.opts.Catalog.Deadlines().List(ctx, after, size)
	s.hold.noteCatalog(err == nil || errors.Is(err, meta.ErrCorrupt))
	return page, revision, err
}

// round settles every deadline that is due. It returns how long to wait for the next one, which
// is 0 if there is none, and the revision of its first read.
func (s *Service) round(ctx context.Context) (wait time.Duration, first meta.Revision, failed error) {
	defer job.Begin(ctx, job.Expiry)()
	for after := (catalog.Deadline{}); ; {
		page, revision, err := s.page(ctx, after)
		if first == 0 {
			first = revision
		}
		if err != nil || len(page) == 0 {
			return wait, first, errors.Join(err, failed)
		}
		s.opts.Clock.NoteAging(page[0].Name)
		now, doubt := s.hold.verifiedTime(s.opts.Clock)
		if doubt != nil {
			return maxPause, first, failed
		}
		delay := time.Duration(s.opts.Rank()) * stagger
		now -= micros(delay + s.opts.Clock.Lead())
		due := 0
		for due < len(page) && page[due].At <= now {
			due++
		}
		if after == (catalog.Deadline{}) && s.front.stillFor(page[len(page)-1]) < delay && due == pageSize && page[0].At != 0 {
			return minPause, first, failed // Another broker may be working through a backlog.
		}
		if page[0].At != 0 && s.opts.Purging() >= maxPurging {
			return minPause, first, failed
		}
		overtaken, err := s.settleAll(ctx, page[:due])
		if err != nil {
			failed = err
		}
		if due == len(page) && overtaken && delay > 0 {
			return minPause, first, failed
		}
		if due < len(page) {
			return time.Duration(min(page[due].At-now, micros(maxPause))) * time.Microsecond, first, failed
		}
		wait = maxPause // A deadline stays if the clock has come into doubt meanwhile.
		after = page[due-1]
	}
}

// front is the last deadline of the first page, and since when it has been that.
type front struct {
	deadline catalog.Deadline
	since    time.Time
}

func (f *front) stillFor(d catalog.Deadline) time.Duration {
	if d != f.deadline {
		*f = front{d, time.Now()}
	}
	return time.Since(f.since)
}

// settleAll also reports whether some of the streams had been deleted by others.
func (s *Service) settleAll(ctx context.Context, due []catalog.Deadline) (overtaken bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	errs := make([]error, len(due))
	var gone atomic.Bool
	var wg sync.WaitGroup
	for i, d := range due {
		wg.Go(func() {
			row, err := s.opts.Catalog.Stream(ctx, d.Name)
			if err == nil && row.Incarnation == d.Incarnation {
				err = s.settle(ctx, &row, false, false)
			} else if errors.Is(err, meta.ErrNotFound) {
				gone.Store(true)
			}
			if !errors.Is(err, meta.ErrNotFound) {
				errs[i] = err
			}
		})
	}
	wg.Wait()
	return gone.Load(), errors.Join(errs...)
}
