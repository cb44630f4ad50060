package archive

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// logUsage says how much of the log's capacity holds unarchived data.
type logUsage int32

const (
	logLow logUsage = iota
	// logHigh begins at a third. Shards that cannot be archived take no more appends. Copying
	// forward packs their data into at most twice its size, which leaves space for the others.
	logHigh
	// logCritical begins at five eighths. Shards with large tails wait for their uploads too,
	// because an upload that has only just begun to hang looks like a healthy one.
	logCritical
)

const (
	probeEvery   = 2 * time.Second
	probeTimeout = 3 * time.Second
	// An idempotent producer is told why it waits after these times, and sends the batch again.
	tellFailingAfter, tellThrottledAfter = 250 * time.Millisecond, 2 * time.Second
	// RetryAfter is how long a throttled producer is told to wait.
	RetryAfter = time.Second
)

// Gate keeps shards that cannot be archived from filling the log that all shards share.
// It holds nothing back while the bucket accepts no writes at all: every shard has the same
// problem then, and the whole log is the buffer.
type Gate struct {
	a       *Archiver
	probeUp chan struct{}

	level       atomic.Int32 // a logUsage
	capacity    atomic.Int64 // bytes; 0 where the log is too small to divide
	measureAt   atomic.Int64 // the value of Log.Appended at which level is out of date
	acceptedAt  atomic.Int64 // the moment of the last write that the bucket accepted
	recoveredAt atomic.Int64 // the moment at which the last outage ended
	outage      atomic.Pointer[error]

	mu      sync.Mutex
	changed chan struct{} // closed when a held append may pass; nil while none waits
}

func (g *Gate) usage() logUsage { return logUsage(g.level.Load()) }

// measure updates the usage. The smallest log among the brokers counts, because replicas
// hold the same records.
func (g *Gate) measure() {
	log, host := g.a.opts.Log, g.a.opts.Host
	left, own, limit := log.Room()
	capacity := own
	for _, row := range host.Brokers() {
		if row.Capacity > 0 && row.Capacity < limit {
			capacity = min(capacity, int64(float64(own)*float64(row.Capacity)/float64(limit)))
		}
	}
	level, live := logLow, log.Status().Live
	switch {
	case capacity == 0:
	case live >= capacity*5/8:
		level = logCritical
	case live >= capacity/3, left < own/3, host.FollowersFull():
		level = logHigh
	}
	g.capacity.Store(capacity)
	appended := log.Appended()
	if grown := appended >= g.measureAt.Swap(appended+capacity/64+1); grown && live >= capacity/smallShare && g.a.sharedBelow() > 0 {
		g.a.Wake() // Small tails may have exceeded their share.
	}
	switch before := logUsage(g.level.Swap(int32(level))); {
	case level < before:
		g.wake()
	case level > before:
		g.a.Wake()
	}
}

// segmentBytes is the size at which a tail is sealed. In a small log that is less than the
// stream asks for, so that a refusal shows while most of the log is still free.
func (g *Gate) segmentBytes(configured int64) int64 {
	if capacity := g.capacity.Load(); capacity > 0 {
		return min(configured, capacity/4)
	}
	return configured
}

// needsParts reports whether uploading whole segments in parallel is not enough to keep up.
func (g *Gate) needsParts(segmentBytes int64) bool {
	fewFit := g.capacity.Load()*5/8 < segmentBytes*int64(g.a.opts.Concurrency)
	return g.usage() == logCritical || g.usage() == logHigh && fewFit
}

// Holds reports whether an append to a shard must wait. It does not allocate unless it must.
func (g *Gate) Holds(t *Tracker) bool {
	held, _ := g.check(t)
	return held != nil
}

// check returns why a shard may take no append now, or nil, and a label for the metric.
func (g *Gate) check(t *Tracker) (_ *meta.Throttled, cause string) {
	if g.a.opts.Log.Appended() >= g.measureAt.Load() {
		g.measure()
	}
	level := g.usage()
	if level == logLow {
		return nil, ""
	}
	s := t.snapshot()
	st, shard := t.shard.Status(), t.shard.ID().Shard
	tail, capacity := g.a.opts.Log.Tail(st.Number).Bytes, g.capacity.Load()
	failing, stalled := s.failing(&st.View), s.busy() && s.round.task.stalled.Load()
	why := ""
	switch {
	case tail < capacity/64 && g.recovering(s.round.failedAt):
		// The outage explains the failure, so the append may pass.
	case tail < capacity/64 && stalled && !failing && !g.acceptedSince(moment(s.round.task.yieldedAt.Load())):
		job.Notify(g.probeUp) // This may be the beginning of an outage.
	case failing && s.round.err != nil:
		cause, why = "unarchivable", fmt.Sprintf("shard %d cannot be archived and has used its share of the log: %v", shard, s.round.err)
	case failing, stalled && (level == logCritical || tail >= capacity/64):
		cause, why = "unarchivable", fmt.Sprintf("shard %d has used its share of the log, and its upload to the object store has failed or makes no progress", shard)
	case level == logCritical && tail >= capacity/16:
		cause, why = "backlog", fmt.Sprintf("shard %d is written faster than it is archived, and %d bytes wait in the log", shard, tail)
	}
	if why == "" {
		return nil, ""
	}
	job.Notify(g.probeUp)
	if g.outage.Load() != nil {
		return nil, ""
	}
	return &meta.Throttled{RetryAfter: RetryAfter, Why: why}, cause
}

// Await waits until the gate lets a shard's append pass.
func (g *Gate) Await(ctx context.Context, t *Tracker) error {
	for {
		changed := g.watch()
		held, cause := g.check(t)
		if s := t.snapshot(); held == nil || !s.has(flagServing) { // The replica refuses the batch if it does not lead.
			return nil
		}
		select {
		case <-changed:
		case <-time.After(RetryAfter):
		case <-ctx.Done():
			return g.Throttled(ctx, cause, held)
		}
	}
}

// Throttled counts an append that has waited until the end of ctx, and returns its error.
func (g *Gate) Throttled(ctx context.Context, cause string, why *meta.Throttled) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	g.a.metrics.throttled.WithLabelValues(cause).Inc()
	if err := g.outage.Load(); err != nil {
		return &meta.Throttled{RetryAfter: why.RetryAfter, Why: fmt.Sprintf("%s; the object store accepts no writes: %v", why.Why, *err)}
	}
	return why
}

// Patience returns how long an idempotent producer's append waits for space before it is
// answered with the reason.
func (g *Gate) Patience(t *Tracker) time.Duration {
	s := t.snapshot()
	if st := t.shard.Status(); s.failing(&st.View) || g.outage.Load() != nil {
		return tellFailingAfter
	}
	return tellThrottledAfter
}

func (g *Gate) watch() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.changed == nil {
		g.changed = make(chan struct{})
	}
	return g.changed
}

func (g *Gate) wake() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

// released is called when a segment's entries have left the log.
func (g *Gate) released() {
	if g.usage() > logLow {
		g.measure()
		g.wake()
	}
}

// reconsider is called when a round ends or stalls. It starts a probe before appends are held
// back, so that producers do not pause at the beginning of an outage.
func (g *Gate) reconsider() {
	if g.accepting() {
		return
	}
	if g.outage.Load() != nil || g.a.opts.Log.Status().Live >= g.capacity.Load()/8 {
		job.Notify(g.probeUp)
	}
}

// accepting reports whether the bucket accepted a write a moment ago.
func (g *Gate) accepting() bool {
	at := moment(g.acceptedAt.Load())
	return at != 0 && at.age(g.a.clock.now()) < probeEvery
}

// acceptedSince reports whether the bucket has accepted a write after a moment other than 0.
func (g *Gate) acceptedSince(at moment) bool { return at != 0 && moment(g.acceptedAt.Load()) > at }

// bucketAccepted notes a successful write, which ends an outage.
func (g *Gate) bucketAccepted() {
	now := int64(g.a.clock.now())
	g.acceptedAt.Store(now)
	if g.outage.Swap(nil) != nil {
		g.recoveredAt.Store(now)
		g.a.Wake()
	}
}

// recoveredSince reports whether an outage has ended since a failure, which is then retried at once.
func (g *Gate) recoveredSince(failedAt moment) bool {
	return moment(g.recoveredAt.Load()) > failedAt
}

// recovering reports whether an outage that has just ended explains a shard's last failure, or
// an upload that still waits in its retry delay.
func (g *Gate) recovering(failedAt moment) bool {
	return g.recoveredSince(failedAt) && moment(g.recoveredAt.Load()).age(g.a.clock.now()) < overdueEvery
}

// probe finds out on request whether the bucket accepts writes, unless an upload has just shown it.
func (g *Gate) probe(ctx context.Context) error {
	if g.accepting() {
		job.Sleep(ctx, probeEvery/8)
		return nil
	}
	probing, cancel := context.WithTimeout(tiering.Supervised(ctx, new(atomic.Uint64)), probeTimeout)
	defer cancel()
	err := g.a.checkClaim(probing)
	if err == nil {
		err = g.a.opts.Store.ProbeWrites(probing)
	}
	if err == nil {
		g.bucketAccepted()
		return nil
	}
	if g.accepting() {
		return nil
	}
	g.outage.Store(&err)
	g.wake()
	job.Sleep(ctx, probeEvery)
	return err
}
