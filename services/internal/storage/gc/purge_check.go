package gc

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// checkTimeout bounds the checks of one page of the catalog.
const checkTimeout = 5 * time.Minute

// checkSchedule says when the objects of the purges that finished in one round are listed again: after 1, 4, 16 and
// so on rounds, and for the last time when the grace is over. These listings find objects that
// an earlier listing omitted, and uploads that another broker finished late.
type checkSchedule struct {
	revision meta.Revision // The purges finished at this revision or earlier.
	age      int           // in rounds
	next     int           // the age of the next check
}

// advance counts a round. It reports whether a check is due and whether that is the last one.
func (s *checkSchedule) advance(interval, grace time.Duration) (due, last bool) {
	s.age++
	last = time.Duration(s.age)*interval >= grace
	return last || s.age >= s.next, last
}

// passed records a check that found nothing.
func (s *checkSchedule) passed() { s.next = 4 * s.age }

// runChecks checks this broker's share of the finished purges in each round, until ctx ends.
func (p *purger) runChecks(ctx context.Context) error {
	var schedules []checkSchedule // Oldest first.
	pass := func(ctx context.Context) error {
		reading, cancel := context.WithTimeout(ctx, stepTimeout)
		at, err := p.opts.Catalog.Revision(reading)
		cancel()
		if err == nil {
			schedules = slices.DeleteFunc(schedules, func(s checkSchedule) bool { return s.revision > at }) // The catalog was rewound.
			schedules, err = p.checkRound(ctx, schedules)
			schedules = append(schedules, checkSchedule{revision: at})
		}
		return p.report.failed(ctx, opPurge, err)
	}
	return job.Periodic{Name: job.Collector, Pass: pass, Delay: p.opts.Interval, Every: p.opts.Interval, Patience: patience, Quiet: true}.Run(ctx)
}

// checkRound makes the checks that are due, and returns the schedules that are still needed.
func (p *purger) checkRound(ctx context.Context, schedules []checkSchedule) (left []checkSchedule, failure error) {
	due, used, ending := make([]bool, len(schedules)+1), make([]bool, len(schedules)+1), meta.Revision(0)
	for i := range schedules {
		var last bool
		if due[i], last = schedules[i].advance(p.opts.Interval, p.opts.Store.Grace()); last {
			ending = schedules[i].revision
		}
	}
	for page, err := range p.opts.Catalog.Purges().CheckPages(ctx) {
		if err != nil {
			return slices.DeleteFunc(schedules, func(s checkSchedule) bool { return s.revision < ending }), err
		}
		page = slices.DeleteFunc(page, func(row catalog.PurgeRow) bool {
			i, _ := slices.BinarySearchFunc(schedules, row.Revision, func(s checkSchedule, at meta.Revision) int { return cmp.Compare(s.revision, at) })
			used[i] = true
			return !due[i]
		})
		if len(page) > 0 {
			failure = cmp.Or(failure, p.check(ctx, page, ending))
		}
	}
	for i, s := range schedules {
		if due[i] && failure == nil {
			s.passed()
		}
		if used[i] {
			left = append(left, s)
		}
	}
	return left, failure
}

// check lists this broker's share of some purged incarnations again, and opens the purge of each that has an object.
// It ends the other checks that were written up to a revision.
func (p *purger) check(ctx context.Context, rows []catalog.PurgeRow, ending meta.Revision) error {
	defer job.Begin(ctx, job.Collector)()
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	brokers, err := readRoster(ctx, p.opts)
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(row catalog.PurgeRow) bool { return !brokers.owns(idOf(row).key()) })
	used, err := tiering.HaveObjects(ctx, p.opts.Store, tombstonesOf(rows))
	var ended []catalog.PurgeRow
	for i := 0; i < len(rows) && err == nil; i++ {
		if used[idOf(rows[i]).tombstone()] {
			err = p.opts.Catalog.Purges().Reopen(ctx, rows[i])
		} else if rows[i].Revision <= ending {
			ended = append(ended, rows[i])
		}
	}
	return cmp.Or(err, p.opts.Catalog.Purges().EndChecks(ctx, ended))
}
