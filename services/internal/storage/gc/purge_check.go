package gc

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// checkers is how many finished purges are checked at once.
const checkers = 32

// listChecksTimeout bounds the read of all finished purges. Their list gets shorter only after it was
// read, so this must be enough after millions of deletes.
const listChecksTimeout = 10 * time.Minute

// checkSchedule says when the objects of a finished purge are listed again: after 1, 4, 16 and
// so on rounds, and for the last time when the grace is over. These listings find objects that
// an earlier listing omitted, and uploads that another broker finished late.
type checkSchedule struct {
	revision catalog.Revision
	age      int // in rounds
	next     int // the age of the next check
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
func (p *purger) runChecks(ctx context.Context) {
	tick := time.NewTicker(p.opts.Interval)
	defer tick.Stop()
	schedules := map[purgeID]*checkSchedule{}
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		rows, err := p.ownChecks(ctx)
		if err != nil {
			p.report.failed(ctx, opPurge, err)
			continue
		}
		var checks []func()
		known := schedules
		schedules = make(map[purgeID]*checkSchedule, len(rows))
		for _, row := range rows {
			s := known[idOf(row)]
			if s == nil || s.revision != row.Revision {
				s = &checkSchedule{revision: row.Revision}
			} else if due, last := s.advance(p.opts.Interval, p.opts.Store.Grace()); due {
				checks = append(checks, func() {
					if err := p.check(ctx, row, last); err != nil {
						p.report.failed(ctx, opPurge, fmt.Errorf("stream %s, incarnation %d: %w", row.Stream, row.Incarnation, err))
						return
					}
					s.passed()
				})
			}
			schedules[idOf(row)] = s
		}
		forEach(ctx, checkers, checks, func(check func()) { check() })
	}
}

func (p *purger) ownChecks(ctx context.Context) (own []catalog.PurgeRow, err error) {
	ctx, cancel := context.WithTimeout(ctx, listChecksTimeout)
	defer cancel()
	rows, err := p.opts.Catalog.PurgeChecks(ctx)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	brokers, err := readRoster(ctx, p.opts)
	for _, row := range rows {
		if brokers.owns(idOf(row).key()) {
			own = append(own, row)
		}
	}
	return own, err
}

// check lists a purged incarnation again. If it finds any object, the purge is opened again.
func (p *purger) check(ctx context.Context, row catalog.PurgeRow, last bool) error {
	defer job.Begin(ctx, job.Collector)()
	total, _, err := p.sweep(ctx, row)
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	switch {
	case total.Deleted+total.Kept+total.Failed > 0:
		return p.opts.Catalog.ReopenPurge(ctx, row)
	case err == nil && last:
		return p.opts.Catalog.EndPurgeCheck(ctx, row)
	}
	return err
}
