package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/credit"
)

const (
	sampleLogEvery = time.Second
	// rateSamples is the number of intervals over which the present rate is measured.
	rateSamples = 15
	// lastingSamples is the number of intervals for which a state must hold before it is reported.
	lastingSamples = int(stuckAfter / sampleLogEvery)
	// reserveOverhead is about what the log adds to the size of a reservation.
	reserveOverhead = 16 << 10
)

// LogCondition says how far the write-ahead log is from stopping appends.
type LogCondition struct {
	Usable int64 // The bytes that may be in use before appends stop.
	Left   int64 // The part of Usable that is free, or can be freed without the bucket.
	Rate   int64 // The bytes per second that appends use.

	// These states have lasted for several seconds, so they are more than backpressure.
	Stalled   bool // A write does not finish.
	Full      bool // The log takes no batches from other leaders.
	Exhausted bool // It takes none from its own broker either.
}

// UsedRatio reaches 1 when appends stop.
func (c LogCondition) UsedRatio() float64 {
	switch {
	case c.Full || c.Exhausted:
		return 1
	case c.Usable == 0:
		return 0
	}
	return 1 - float64(c.Left)/float64(c.Usable)
}

// LogCondition returns the state of the log as of the last second.
func (b *Broker) LogCondition() LogCondition {
	if c := b.logWatch.condition.Load(); c != nil {
		return *c
	}
	return LogCondition{}
}

// logWatch samples the log, because rates and lasting states cannot be read at one instant.
type logWatch struct {
	entryBytes atomic.Int64 // Of all entries that were given to the log, with their headers.
	lastWanted atomic.Int64 // The size of the last batch that was prepared to wait for space.
	condition  atomic.Pointer[LogCondition]
}

type logSample struct {
	at               time.Time
	end, entryBytes  int64
	free, total      int64
	live             int64
	keptFree         int64 // What flow control keeps free; 0 without other replicas.
	wanted           int64
	pressed, writing bool
}

func (b *Broker) watchLog(ctx context.Context) error {
	var samples []logSample
	return job.Periodic{Name: job.LogWatch, Every: sampleLogEvery, Pass: func(context.Context) error {
		samples = append(samples[max(0, len(samples)-rateSamples):], b.sampleLog())
		b.logWatch.condition.Store(new(judgeLog(samples)))
		return nil
	}}.Run(ctx)
}

func (b *Broker) sampleLog() logSample {
	st := b.log.Status()
	s := logSample{
		at: time.Now(), end: int64(st.End), live: st.Live, pressed: st.Pressed, writing: st.Queued > 0,
		entryBytes: b.logWatch.entryBytes.Load(), wanted: b.logWatch.lastWanted.Load() + reserveOverhead,
	}
	s.free, s.total, _ = b.log.Room()
	if b.ConfiguredReplicas() > 1 && len(b.registry.All()) > 1 {
		s.keptFree = credit.KeptFree(s.total)
	}
	return s
}

// judgeLog takes at least one sample, the oldest first.
func judgeLog(samples []logSample) LogCondition {
	first, now := samples[0], samples[len(samples)-1]
	c := LogCondition{Usable: now.total - now.keptFree, Left: now.free - now.keptFree}

	// Space without live entries is freed as soon as the log is pressed. If the pressure lasts, that has not worked.
	if !lasting(samples, func(s logSample) bool { return s.pressed }) {
		c.Left = max(c.Left, c.Usable-now.live)
	}
	c.Left = max(0, min(c.Left, c.Usable))

	// Every sync is padded, but copying forward packs entries into at most twice their size.
	if elapsed := now.at.Sub(first.at); elapsed > 0 {
		used := min(now.end-first.end, 2*(now.entryBytes-first.entryBytes))
		c.Rate = int64(float64(used) / elapsed.Seconds())
	}

	// An overloaded log is full at most instants too, but it keeps taking entries.
	stuckSince := func(s logSample) bool { return now.entryBytes-s.entryBytes <= now.total/64 }
	c.Full = lasting(samples, func(s logSample) bool { return s.free < s.keptFree && stuckSince(s) })
	c.Exhausted = lasting(samples, func(s logSample) bool { return s.free < s.wanted && stuckSince(s) })
	c.Stalled = lasting(samples, func(s logSample) bool { return s.writing && s.end == now.end })
	return c
}

// lasting reports whether all samples of the last [stuckAfter] have a property.
func lasting(samples []logSample, has func(logSample) bool) bool {
	if len(samples) <= lastingSamples {
		return false
	}
	for _, s := range samples[len(samples)-lastingSamples-1:] {
		if !has(s) {
			return false
		}
	}
	return true
}

// LogLacksDisk reports whether the log takes no append because the disk keeps it far below its
// budget. If other logs are full too, the cause is the bucket or the load.
func (b *Broker) LogLacksDisk() bool {
	free, _, limit := b.log.Room()
	return free == 0 && limit < b.log.Status().Budget/2 && !b.credit.AnyFull()
}
