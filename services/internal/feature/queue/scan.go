package queue

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/job"
)

// This file has the part of a lane that finds scheduled records in the shard again.

const (
	// scanAhead is how long before its first record is due a span is scanned.
	scanAhead = time.Minute
	// scanWait is how long a receive whose own wait is over still waits for a scan.
	scanWait = 2 * time.Second
)

// toScan returns the span that is to be scanned next, or nil. l.mu is held.
func (l *lane) toScan() *span {
	m := l.machine
	return m.delays.schedule.toScan(m.delays.dueClock(l.now())+micros(scanAhead), m.start)
}

// scanSpans scans the spans that need it whenever it is woken, until the lane ends.
func (l *lane) scanSpans(ctx context.Context) {
	scan := func(ctx context.Context) error {
		err := l.scanNext(ctx)
		if err == nil || ctx.Err() != nil {
			return nil
		}
		l.service.metrics.failures.WithLabelValues("scan").Inc()
		if isTrimmed(err) {
			return job.ErrAgain
		}
		return fmt.Errorf("reading the delayed records of %s: %w", l.queue, err)
	}
	// No pass ends the job.
	_ = job.Periodic{Name: job.Queues, Pass: scan, Delay: job.UntilWoken, Wake: l.scans, Retry: job.Constant(retryLetters)}.Run(ctx)
}

func (l *lane) scanNext(ctx context.Context) error {
	l.mu.Lock()
	defer l.unlock()
	st, _, stopped := l.refresh()
	urgent := l.toScan()
	if stopped != nil || urgent == nil {
		return nil
	}
	s := l.machine.delays.schedule.beginScan(urgent, l.machine.start, l.machine.cancellations(&st))
	s.onlyPurged = l.readsFeed() && urgent.first >= l.machine.start
	l.mu.Unlock()
	err := l.readSpan(ctx, s)
	l.mu.Lock()
	l.machine.delays.schedule.endScan(s, err == nil)
	l.notify()
	job.Notify(l.scans)
	return err
}

func (l *lane) readSpan(ctx context.Context, s *scan) error {
	for from := s.from; from < s.until; {
		bounded, cancel := context.WithTimeout(ctx, storeTimeout)
		p, err := l.service.read(bounded, l.queue, l.id, from, int(min(s.until-from, 4096))*64)
		cancel()
		if err != nil {
			return err
		}
		for i := range p.letters {
			s.see(entry.Due{Time: p.letters[i].due(), Offset: p.letters[i].ID})
		}
		from = p.next
	}
	return nil
}

// awaitScan waits for a while if a record that is not in memory may be due.
func (l *lane) awaitScan(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, scanWait)
	defer cancel()
	_ = l.await(ctx, func() bool { return !l.machine.delays.awaitsScan(l.now()) }) // The caller meets an error of the lane itself.
}

// awaitSchedule waits until the records that a take has passed are stored as scheduled, so that a
// description agrees with the empty answer.
func (l *lane) awaitSchedule(ctx context.Context) {
	l.mu.Lock()
	t := l.machine.delays.additionsTicket(l.machine.issued + 1)
	l.mu.Unlock()
	_ = l.awaitTicket(ctx, t) // The answer is true either way.
}
