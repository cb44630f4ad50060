package table

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	background "github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

const (
	// roundBytes is the size at which a round takes no more writes.
	roundBytes = 1 << 20
	// roundAttempts bounds how often a round is decided. Once other appends are held, only
	// those that had been admitted before can still come first.
	roundAttempts = 16
	// roundTimeout bounds each wait of a round for space in the log, for a value or for a majority.
	roundTimeout = 20 * time.Second
	// expiryPause is the least time between two deletions of expired keys that no client waits
	// for. After a failure, it is expiryRetry.
	expiryPause, expiryRetry = 20 * time.Millisecond, 10 * time.Second
)

// job is the writes of one call.
type job struct {
	ops     []Op
	results []Result
	taken   int // The number of writes that rounds have taken.
	done    chan error
}

// writer is the queue of a shard's writes. Its fields are guarded by leader.mu.
type writer struct {
	queue   []*job
	running bool

	timer     *time.Timer
	due       instant // When the timer fires, or 0 if it is stopped.
	notBefore instant // The earliest time for the timer.
	// fencedPause is the last pause after a fence refused the deletion of expired keys. It doubles,
	// because each attempt keeps the shard from hibernating.
	fencedPause instant
}

// write runs the writes that have no result yet. After an error, the caller must not use results.
func (l *leader) write(ctx context.Context, ops []Op, results []Result) error {
	j := &job{ops: ops, results: results, done: make(chan error, 1)}
	l.mu.Lock()
	l.writer.queue = append(l.writer.queue, j)
	l.startWriter()
	l.mu.Unlock()
	select {
	case err := <-j.done:
		return err
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dequeue(j)
	if j.taken == 0 {
		return meta.Errorf(meta.ErrUnavailable, "shard %s: timed out waiting for earlier writes: %w", l.config.Load().ID, context.Cause(ctx))
	}
	return meta.Errorf(meta.ErrUnknown, "the write was not acknowledged in time: %w", context.Cause(ctx))
}

func (l *leader) dequeue(j *job) {
	l.writer.queue = slices.DeleteFunc(l.writer.queue, func(queued *job) bool { return queued == j })
}

// startWriter makes sure that a goroutine works on the queue. The caller holds l.mu.
func (l *leader) startWriter() {
	switch {
	case l.writer.running:
	case l.shard.Context().Err() != nil:
		for _, j := range l.writer.queue {
			j.done <- l.errEnded()
		}
		l.writer.queue = nil
	default:
		l.writer.running = true
		l.shard.Go(l.runWriter)
	}
}

// scheduleExpiry sets the timer to the earliest deadline. The caller holds l.mu.
func (l *leader) scheduleExpiry() {
	w, due := &l.writer, l.index.nextDeadline()
	if due == 0 || !l.built {
		if w.due != 0 {
			w.timer.Stop()
			w.due = 0
		}
		return
	}
	if due = max(due, w.notBefore); due == w.due {
		return
	}
	w.due = due
	wait := time.Duration(due - l.service.now())
	if w.timer != nil {
		w.timer.Reset(wait)
		return
	}
	w.timer = time.AfterFunc(wait, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		w.due = 0
		l.startWriter()
	})
}

// fencedRetry is the back-off while a fence refuses the deletion of expired keys. It has no real bound.
func fencedRetry() background.Backoff {
	return background.Backoff{First: expiryRetry, Max: 100 * 365 * 24 * time.Hour}
}

// span is the writes that a round has taken from a job.
type span struct {
	*job
	from, to int
}

// runWriter runs rounds until no write is left.
func (l *leader) runWriter() {
	for {
		spans, expiring := l.take()
		if len(spans) == 0 {
			return
		}
		err := l.commit(spans)
		if err != nil {
			l.service.metrics.failures.Inc()
		}
		l.mu.Lock()
		switch w, now := &l.writer, l.service.now(); {
		case expiring && refusesWrites(err):
			w.fencedPause = instant(fencedRetry().After(time.Duration(w.fencedPause)))
			w.notBefore = now + w.fencedPause
		case expiring && err != nil:
			w.notBefore = now + instant(expiryRetry)
		case err == nil && w.fencedPause != 0:
			w.fencedPause, w.notBefore = 0, now
		}
		for _, s := range spans {
			switch {
			case err != nil && s.from > 0:
				l.dequeue(s.job)
				s.done <- meta.Errorf(meta.ErrUnknown, "%w", err)
			case err != nil || s.to == len(s.ops):
				if s.to < len(s.ops) {
					l.dequeue(s.job)
				}
				s.done <- err
			}
		}
		l.mu.Unlock()
	}
}

// take removes the writes of the next round from the queue, and adds the deletion of expired keys.
// If there are none, the writer has stopped.
func (l *leader) take() (spans []span, expiring bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w, size := &l.writer, 0
	for len(w.queue) > 0 {
		j := w.queue[0]
		from := j.taken
		for ; j.taken < len(j.ops); j.taken++ {
			op := &j.ops[j.taken]
			// A write can follow the deletion of its expired key.
			cost := 2*(len(op.Key)+recordOverhead) + len(op.Value)
			if size > 0 && size+cost > roundBytes {
				break
			}
			size += cost
		}
		if j.taken > from {
			spans = append(spans, span{j, from, j.taken})
		}
		if j.taken < len(j.ops) {
			break
		}
		w.queue[0], w.queue = nil, w.queue[1:]
	}
	if now := l.service.now(); l.built && now >= w.notBefore && size <= roundBytes && l.shard.Context().Err() == nil {
		if keys := l.index.expired(now, roundBytes); len(keys) > 0 {
			j := &job{ops: make([]Op, len(keys)), results: make([]Result, len(keys)), done: make(chan error, 1)}
			for i, key := range keys {
				j.ops[i] = Op{Kind: expire, Key: key}
			}
			spans, expiring, w.notBefore = append(spans, span{j, 0, len(keys)}), true, now+instant(expiryPause)
		}
	}
	if len(spans) == 0 {
		w.running, w.queue = false, nil
		if l.shard.Context().Err() == nil {
			l.scheduleExpiry()
		}
	}
	return spans, expiring
}

// commit decides writes, stores their records and sets their results.
func (l *leader) commit(spans []span) error {
	overtaken, removed := false, 0
	for range roundAttempts {
		err := l.attempt(spans, overtaken)
		switch _, overtaken = errors.AsType[*meta.ConditionFailed](err); {
		case overtaken:
			l.service.metrics.conflicts.Inc()
		case !errors.Is(err, errRemoved):
			return err
		default:
			if removed++; removed == 2 && l.discard(l.shard.Context()) != nil {
				return l.errEnded()
			}
		}
	}
	return meta.Errorf(meta.ErrUnavailable, "shard %s: plain appends came before a write %d times: try again", l.config.Load().ID, roundAttempts)
}

func (l *leader) attempt(spans []span, hold bool) error {
	release := func() {}
	if hold {
		release = l.shard.Hold()
		defer release()
	}
	r, err := l.decide(spans, hold)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(l.shard.Context(), roundTimeout)
	defer cancel()
	var data []byte
	var appended meta.Micros
	if r.records.Count() == 0 {
		release()
		err = l.shard.Confirm(ctx)
	} else if data, err = r.seal(); err == nil {
		appended, err = l.shard.Append(ctx, data, r.first, release)
	}
	if err != nil {
		return err
	}
	r.finish(data, appended)
	return nil
}

// decide returns a round with the outcomes of the writes at the end of the log. With drain, it
// first waits for the appends that are in the log but not committed.
func (l *leader) decide(spans []span, drain bool) (*round, error) {
	ctx := l.shard.Context()
	if drain {
		if err := l.drain(); err != nil {
			return nil, err
		}
	}
	if l.takeTurn(ctx) != nil {
		return nil, l.errEnded()
	}
	defer l.endTurn()
	if l.shard.Ends().Unstable > 0 {
		return nil, fmt.Errorf("shard %s: %w", l.config.Load().ID, participant.ErrPending)
	}
	if err := l.catchUp(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	l.cacheCounters(ctx, spans)
	r := newRound(l)
	for _, s := range spans {
		for i := s.from; i < s.to; i++ {
			if s.results[i].Err != nil {
				continue
			}
			if err := r.decide(ctx, &s.ops[i], &s.results[i]); err != nil {
				return nil, err
			}
		}
	}
	return r, nil
}

// cacheCounters reads the counters to which writes add all at once, so that deciding the writes does
// not wait for the bucket once for each. The caller has the turn.
func (l *leader) cacheCounters(ctx context.Context, spans []span) {
	var counters []Entry
	for _, s := range spans {
		for i := s.from; i < s.to; i++ {
			if s.ops[i].Kind != Add {
				continue
			}
			if at, ok := l.index.get(s.ops[i].Key); ok && at.size <= maxCounterLen {
				counters = append(counters, Entry{offset: at.offset})
			}
		}
	}
	if len(counters) > 1 {
		_ = l.load(ctx, counters) // A write that needs a missing value reads it again, and reports the failure.
	}
}

func (l *leader) drain() error {
	ctx, cancel := context.WithTimeout(l.shard.Context(), roundTimeout)
	defer cancel()
	return l.shard.Drain(ctx)
}

// refusesWrites reports whether an error says that the shard is fenced or closed.
func refusesWrites(err error) bool {
	_, closed := errors.AsType[*meta.StreamClosed](err)
	return closed || errors.Is(err, meta.ErrFenced)
}
