package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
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
	throttledRetry                       = time.Second
)

// appendGate keeps shards that cannot be archived from filling the log that all shards share.
// It holds nothing back while the bucket accepts no writes at all: every shard has the same
// problem then, and the whole log is the buffer. Its lock is a leaf.
type appendGate struct {
	b         *Broker
	throttles *prometheus.CounterVec
	probeUp   chan struct{}

	level       atomic.Int32 // a logUsage
	capacity    atomic.Int64 // bytes; 0 where the log is too small to divide
	measureAt   atomic.Int64 // the value of Broker.logged at which level is out of date
	acceptedAt  atomic.Int64 // the moment of the last write that the bucket accepted
	recoveredAt atomic.Int64 // the moment at which the last outage ended
	outage      atomic.Pointer[error]

	mu      sync.Mutex
	changed chan struct{} // closed when a held append may pass; nil while none waits
}

func (g *appendGate) start(b *Broker) {
	g.b, g.probeUp = b, make(chan struct{}, 1)
	g.throttles = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_append_throttled_total", Help: "Appends answered with THROTTLED, by cause: unarchivable, backlog, log or replicas.",
	}, []string{"cause"})
	b.events.metrics.MustRegister(g.throttles)
	g.measure()
	b.opts.Group.Go("bucket probe", g.probe)
}

func (g *appendGate) usage() logUsage { return logUsage(g.level.Load()) }

// measure updates the usage. The smallest log among the brokers counts, because replicas
// hold the same records.
func (g *appendGate) measure() {
	b := g.b
	left, own, limit := b.log.Room()
	capacity := own
	for _, row := range b.near.all() {
		if row.Capacity > 0 && row.Capacity < limit {
			capacity = min(capacity, int64(float64(own)*float64(row.Capacity)/float64(limit)))
		}
	}
	level := logLow
	switch live := b.log.Status().Live; {
	case capacity == 0:
	case live >= capacity*5/8:
		level = logCritical
	case live >= capacity/3, left < own/3, b.credit.anyFull():
		level = logHigh
	}
	g.capacity.Store(capacity)
	g.measureAt.Store(b.logged.Load() + capacity/64 + 1)
	switch before := logUsage(g.level.Swap(int32(level))); {
	case level < before:
		g.wake()
	case level > before:
		poke(b.sealUp)
	}
}

// segmentBytes is the size at which a tail is sealed. In a small log that is less than the
// stream asks for, so that a refusal shows while most of the log is still free.
func (g *appendGate) segmentBytes(configured int64) int64 {
	if capacity := g.capacity.Load(); capacity > 0 {
		return min(configured, capacity/4)
	}
	return configured
}

// needsParts reports whether uploading whole segments in parallel is not enough to keep up.
func (g *appendGate) needsParts(segmentBytes int64) bool {
	fewFit := g.capacity.Load()*5/8 < segmentBytes*int64(g.b.opts.UploadConcurrency)
	return g.usage() == logCritical || g.usage() == logHigh && fewFit
}

// holds returns why a shard may take no append now, or nil, and a label for the metric.
func (g *appendGate) holds(s *shard) (_ *meta.Throttled, cause string) {
	if g.b.logged.Load() >= g.measureAt.Load() {
		g.measure()
	}
	level := g.usage()
	if level == logLow {
		return nil, ""
	}
	s.mu.Lock()
	tail, capacity, r := g.b.log.Tail(s.number).Bytes, g.capacity.Load(), s.tier.round
	stalled := r != nil && r.task != nil && r.task.stalled.Load()
	why := ""
	switch {
	case s.failing() && r.err != nil:
		cause, why = "unarchivable", fmt.Sprintf("shard %d cannot be archived and has used its share of the log: %v", s.id.Shard, r.err)
	case s.failing(), stalled && (level == logCritical || tail >= capacity/64):
		cause, why = "unarchivable", fmt.Sprintf("shard %d has used its share of the log, and its upload to the object store has failed or makes no progress", s.id.Shard)
	case level == logCritical && tail >= capacity/16:
		cause, why = "backlog", fmt.Sprintf("shard %d is written faster than it is archived, and %d bytes wait in the log", s.id.Shard, tail)
	}
	s.mu.Unlock()
	if why == "" {
		return nil, ""
	}
	poke(g.probeUp)
	if g.outage.Load() != nil {
		return nil, ""
	}
	return &meta.Throttled{RetryAfter: throttledRetry, Why: why}, cause
}

// await waits until the gate lets a shard's append pass.
func (g *appendGate) await(ctx context.Context, s *shard) error {
	for {
		changed := g.watch()
		held, cause := g.holds(s)
		if held == nil || !s.serving.Load() { // The replica refuses the batch if it does not lead.
			return nil
		}
		select {
		case <-changed:
		case <-time.After(throttledRetry):
		case <-ctx.Done():
			return g.throttled(ctx, cause, held)
		}
	}
}

// throttled counts an append that has waited in vain.
func (g *appendGate) throttled(ctx context.Context, cause string, why *meta.Throttled) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	g.throttles.WithLabelValues(cause).Inc()
	if err := g.outage.Load(); err != nil {
		return &meta.Throttled{RetryAfter: why.RetryAfter, Why: fmt.Sprintf("%s; the object store accepts no writes: %v", why.Why, *err)}
	}
	return why
}

func (g *appendGate) watch() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.changed == nil {
		g.changed = make(chan struct{})
	}
	return g.changed
}

func (g *appendGate) wake() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

// released is called when a segment's entries have left the log.
func (g *appendGate) released() {
	if g.usage() > logLow {
		g.measure()
		g.wake()
	}
}

// reconsider is called when a round ends or stalls. It starts a probe before appends are held
// back, so that producers do not pause at the beginning of an outage.
func (g *appendGate) reconsider() {
	if g.accepting() {
		return
	}
	if g.outage.Load() != nil || g.b.log.Status().Live >= g.capacity.Load()/8 {
		poke(g.probeUp)
	}
}

// accepting reports whether the bucket accepted a write a moment ago.
func (g *appendGate) accepting() bool {
	at := moment(g.acceptedAt.Load())
	return at != 0 && at.age(g.b.moment()) < probeEvery
}

// bucketAccepted notes a successful write, which ends an outage.
func (g *appendGate) bucketAccepted() {
	now := int64(g.b.moment())
	g.acceptedAt.Store(now)
	if g.outage.Swap(nil) != nil {
		g.recoveredAt.Store(now)
		poke(g.b.sealUp)
	}
}

// recoveredSince reports whether an outage has ended since a failure, which is then retried at once.
func (g *appendGate) recoveredSince(failedAt moment) bool {
	return moment(g.recoveredAt.Load()) > failedAt
}

// probe finds out on request whether the bucket accepts writes, unless an upload has just shown it.
func (g *appendGate) probe(ctx context.Context) error {
	for {
		select {
		case <-g.probeUp:
		case <-ctx.Done():
			return nil
		}
		if g.accepting() {
			pause(ctx, probeEvery/8)
			continue
		}
		probing, cancel := context.WithTimeout(tiering.Supervised(ctx, new(atomic.Uint64)), probeTimeout)
		err := g.b.claimed(probing)
		if err == nil {
			err = g.b.opts.Store.ProbeWrites(probing)
		}
		cancel()
		if err == nil {
			g.bucketAccepted()
		} else if !g.accepting() {
			g.outage.Store(&err)
			g.wake()
			pause(ctx, probeEvery)
		}
	}
}

// awaitRoom waits until a batch may enter this broker's log and those of a quorum. At the
// deadline of ctx, the error is a [meta.Throttled] that gives the reason.
func (s *shard) awaitRoom(ctx context.Context, bytes int64) (room, error) {
	g := &s.b.gate
	if err := g.await(ctx, s); err != nil {
		return room{}, err
	}
	own, err := s.b.log.Reserve(ctx, bytes+entry.HeaderSize)
	if full, ok := errors.AsType[*meta.Throttled](err); ok {
		return room{}, g.throttled(ctx, "log", full)
	} else if err != nil {
		return room{}, err
	}
	for {
		credit, wait := s.share(bytes)
		if wait == nil {
			return room{own, credit}, nil
		}
		select {
		case <-wait:
		case <-ctx.Done():
			own()
			why := "the logs of the shard's other replicas are full"
			if !s.b.credit.anyFull() {
				why = "the shard's other replicas have not acknowledged earlier appends yet"
			}
			return room{}, g.throttled(ctx, "replicas", &meta.Throttled{RetryAfter: throttledRetry, Why: why})
		}
	}
}

// throttleLimit is how long an append waits for space before it is answered with the reason;
// 0 leaves that to the caller. A session has no deadline, so its producer would reach its own
// timeout without having heard a reason. An idempotent producer safely sends the batch again.
func (s *shard) throttleLimit(a *Append) time.Duration {
	if a.Via == nil {
		return 0
	}
	if info, err := batch.Parse(a.Batch); err != nil || info.Producer.ID < 0 {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failing() || s.b.gate.outage.Load() != nil {
		return tellFailingAfter
	}
	return tellThrottledAfter
}
