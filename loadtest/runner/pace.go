package runner

import (
	"context"
	"math"
	"time"
)

// clock tells the time since the run began. It never says 0, which stands for "not measured".
type clock struct{ began time.Time }

func (c clock) now() time.Duration { return time.Since(c.began) + 1 }

// never is a time that no run reaches.
const never = time.Duration(math.MaxInt64)

// sleepUntil returns at time t, up to a millisecond late, or with the reason why ctx ended.
func (c clock) sleepUntil(ctx context.Context, t time.Duration) error {
	select {
	case <-time.After(t - c.now()):
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// schedule says what one producer sends, and when.
type schedule struct {
	count   uint64        // of records
	first   time.Duration // when record 0 is due
	every   float64       // nanoseconds between two records; 0: flat out
	measure time.Duration // records due from then on are measured
	stop    time.Duration // nothing is sent after it

	rest    time.Duration // the least time from one burst to a wake-up for the next
	precise bool          // it is worth a file descriptor to wake up on time
}

func (s *schedule) due(n uint64) time.Duration { return s.first + time.Duration(float64(n)*s.every) }

// dueBy is the number of records that are due at time t or before.
func (s *schedule) dueBy(t time.Duration) uint64 {
	switch {
	case s.every == 0:
		return s.count
	case t < s.first:
		return 0
	}
	return min(s.count, uint64(float64(t-s.first)/s.every)+1)
}

// schedule is that of producer i of a load, in a run that starts at the given time. The
// producers of a load take turns, so that together they are as even as one.
func (r *run) schedule(l *load, i int, start time.Duration) schedule {
	producers := l.Streams * l.Producers
	s := schedule{count: math.MaxUint64, measure: start + r.Warmup, stop: start + r.Warmup + r.Duration}
	if l.Rate > 0 {
		gap := float64(time.Second) / l.Rate
		s.first, s.every = start+time.Duration(float64(i)*gap), gap*float64(producers)
		s.count = s.dueBy(s.stop - 1)
		s.stop += r.Timeout // what is overdue still goes out: leaving it would hide its latency
		// Waking up for every record at a high rate would take a core.
		s.rest = min(time.Duration(max(producers, 2))*50*time.Microsecond, time.Millisecond)
		s.precise = producers <= 256
	}
	if r.Duration == 0 {
		s.count, s.stop = (l.Records+uint64(producers-1-i))/uint64(producers), never
	}
	return s
}
