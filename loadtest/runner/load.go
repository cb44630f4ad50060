package runner

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// load is a load of the workload while it runs.
type load struct {
	workload.Load
	filling []byte
	streams []*stream

	appended counter
	missed   atomic.Uint64
	stray    atomic.Uint64 // answers for records that awaited none

	mu                     sync.Mutex
	ack, endToEnd, sendLag histogram
	recent                 histogram // ack, since the last sample
	failure                error     // of the first record that was not acknowledged

	// Of whoever samples:
	first, last reading // of the measured part
	timeline    []Interval
}

// stream is a stream and its clients. Ledger 0 is that of its preload.
type stream struct {
	verify.Stream
	load    *load
	history *history // nil unless one is recorded

	tried, created bool
	producers      []*producer
	consumers      []consumer
	scanners       []counter
	final          *verify.Audit // of a complete read-back
	stored         uint64        // records that it found
}

func newLoad(l workload.Load, seed uint64) *load {
	return &load{Load: l, filling: newFilling(&l, seed), ack: newHistogram(), endToEnd: newHistogram(), sendLag: newHistogram(), recent: newHistogram()}
}

// account takes in a burst that has all its answers.
func (l *load) account(burst []slot, answers []driver.Answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var records, bytes uint64
	last := time.Duration(l.appended.last.Load())
	for i := range burst {
		s := &burst[i]
		last = max(last, s.answered)
		if answers[i].Outcome != driver.Acked {
			if l.failure == nil {
				l.failure = answers[i].Err
			}
			continue
		}
		records, bytes = records+1, bytes+uint64(s.bytes)
		if l.Rate > 0 && s.due > 0 {
			l.acked(s, 1)
			l.sendLag.add(burst[0].sent-s.due, 1)
		}
	}
	if l.Rate == 0 && burst[0].due > 0 && records > 0 {
		l.acked(&burst[0], int64(records))
	}
	l.appended.add(records, bytes)
	l.appended.last.Store(int64(last))
}

func (l *load) acked(s *slot, n int64) {
	l.ack.add(s.answered-s.due, n)
	l.recent.add(s.answered-s.due, n)
}

func (l *load) read(now time.Duration) reading {
	r := reading{at: now}
	r.appended.add(&l.appended)
	for _, s := range l.streams {
		for i := range s.consumers {
			r.consumed.add(&s.consumers[i].counter)
		}
		for i := range s.scanners {
			r.scanned.add(&s.scanners[i])
		}
	}
	return r
}

// sample adds the time since the last sample to the timeline.
func (l *load) sample(now time.Duration) {
	was, is := l.last, l.read(now)
	l.last = is
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timeline = append(l.timeline, Interval{
		Seconds:  (now - l.first.at).Seconds(),
		Appended: is.appended.since(was.appended, now-was.at).RecordsPerSecond,
		Consumed: is.consumed.since(was.consumed, now-was.at).RecordsPerSecond,
		Scanned:  is.scanned.since(was.scanned, now-was.at).RecordsPerSecond,
		AckP50:   l.recent.at(50), AckP99: l.recent.at(99),
	})
	l.recent.Reset()
}

// result is the load's figures, once its clients have ended. In a run without a duration
// each kind of client is timed until its own last record.
func (l *load) result(timed bool) LoadResult {
	over := func(first, last tally) Throughput {
		if timed {
			return last.since(first, l.last.at-l.first.at)
		}
		return last.since(first, last.last-l.first.at)
	}
	r := LoadResult{
		Name: l.Name, Missed: l.missed.Load(), Timeline: l.timeline,
		Appended: over(l.first.appended, l.last.appended), Consumed: over(l.first.consumed, l.last.consumed), Scanned: over(l.first.scanned, l.last.scanned),
		Ack: l.ack.summary(), EndToEnd: l.endToEnd.summary(), SendLag: l.sendLag.summary(),
	}
	for _, s := range l.streams {
		if s.created {
			r.Streams++
		}
	}
	return r
}
