package queueapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file decides which streams a scrape measures. A broker that is never scraped measures none.

const (
	// scrapeWait is how long a scrape waits for new figures before it uses the last ones.
	scrapeWait = time.Second
	// A round measures surveyWorkers streams at a time, and begins with none after surveyRound.
	surveyWorkers, surveyRound = 16, 10 * time.Second
)

// backlogSurvey keeps the measurements of an index current.
type backlogSurvey struct {
	backlogIndex
	// Streams of which this broker leads a shard have rounds of their own, so that they do not wait for the others
	// to be read from the bucket. Each channel is closed at the end of its round, and is nil between rounds.
	ledRound, otherRound chan struct{}
}

// refresh measures what may have changed, and waits for that for a short time.
func (x *backlogSurvey) refresh() {
	view, led := x.view()
	timeout, cancel := context.WithTimeout(x.core.Draining, scrapeWait)
	defer cancel()
	for _, done := range []chan struct{}{
		x.start(&x.ledRound, func(ctx context.Context) { x.round(ctx, view, led, true) }),
		x.start(&x.otherRound, func(ctx context.Context) {
			x.logFailure(x.discover(ctx))
			x.round(ctx, view, led, false)
		}),
	} {
		select {
		case <-done:
		case <-timeout.Done():
		}
	}
}

// view also returns the streams that have a queue or a lag in a shard that this broker leads, and indexes them.
func (x *backlogSurvey) view() (*backlogView, map[meta.StreamName]bool) {
	v, hasQueue := &backlogView{led: map[meta.ShardID][]string{}, now: x.broker.DueClock()}, map[meta.StreamName]bool{}
	for _, b := range x.broker.Registry().All() {
		v.brokers = append(v.brokers, b.ID)
	}
	x.broker.GroupLags(func(id meta.ShardID, p *replica.Position, lag uint64) {
		if p.Queue != nil {
			v.led[id], hasQueue[id.Stream] = append(v.led[id], p.Group), true
		} else if lag > 0 && !hasQueue[id.Stream] {
			hasQueue[id.Stream] = false
		}
	})
	x.mu.Lock()
	defer x.mu.Unlock()
	for name, queues := range hasQueue {
		if queues || len(x.streams) < maxIndexed {
			if s := x.add(meta.InternalPrefixOf(name)); s.name != name {
				s.name, s.changed = name, true
			}
		}
	}
	return v, hasQueue
}

// start begins a round unless one is running, and returns its channel.
func (x *backlogSurvey) start(round *chan struct{}, run func(context.Context)) chan struct{} {
	x.mu.Lock()
	defer x.mu.Unlock()
	if *round == nil {
		*round = make(chan struct{})
		x.broker.GoQueue("backlog survey", func(ctx context.Context) {
			run(ctx)
			x.mu.Lock()
			defer x.mu.Unlock()
			close(*round)
			*round = nil
		})
	}
	return *round
}

// round takes the streams in random order, so that those that fail slowly cannot exclude the others for ever.
func (x *backlogSurvey) round(ctx context.Context, v *backlogView, led map[meta.StreamName]bool, ofLed bool) {
	due := map[string]*indexedStream{}
	x.mu.Lock()
	for prefix, s := range x.streams {
		_, isLed := led[s.name]
		if s.name.Name != "" && isLed == ofLed && (s.changed || s.until <= v.now || !slices.Equal(s.brokers, v.brokers)) {
			due[prefix], s.stale = s, true
		}
	}
	x.mu.Unlock()
	var calls api.Workers
	calls.SetLimit(surveyWorkers)
	began := time.Now()
	for prefix, s := range due {
		if ctx.Err() == nil && time.Since(began) < surveyRound {
			calls.Go(func() error { return x.measure(ctx, v, prefix, s) })
		}
	}
	x.logFailure(calls.Wait())
}

func (x *backlogSurvey) measure(ctx context.Context, v *backlogView, prefix string, s *indexedStream) error {
	x.mu.Lock()
	if s.busy || x.streams[prefix] != s {
		x.mu.Unlock()
		return nil
	}
	m, name, changed := measurement{x.state, v, s.streamBacklog}, s.name, s.changed
	s.busy, s.changed = true, false
	x.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	var loadErr error
	if changed {
		loading, cancel := context.WithTimeout(ctx, measureTimeout/2)
		m.last, loadErr = x.loadRows(loading, name, m.last)
		cancel()
	}
	next, err := m.run(ctx)
	err = cmp.Or(loadErr, err)

	x.mu.Lock()
	defer x.mu.Unlock()
	s.streamBacklog, s.busy, s.stale, s.changed = next, false, err != nil, s.changed || loadErr != nil
	if !s.changed && !s.needed() {
		delete(x.streams, prefix)
	}
	return err
}

// readings calls visit with the last reading of each shard. It returns the number of streams whose figures may be
// old or missing, which is at least 1 while the index is incomplete.
func (x *backlogSurvey) readings(visit func(source meta.StreamName, id meta.ShardID, r *shardReading)) (stale int) {
	cutOff := x.broker.Registry().CutOff()
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range x.streams {
		if s.stale {
			stale++
		}
		for id, r := range s.readings {
			// Other brokers may have taken over what a broker without the catalog cannot confirm.
			if !cutOff || !s.stale && s.readings[countsToward(id, s.shards[0].ID)].lags == nil {
				visit(s.name, id, &r)
			}
		}
	}
	if !x.listed || cutOff {
		return max(stale, 1)
	}
	return stale
}

func countsToward(id, first meta.ShardID) meta.ShardID {
	if id.Stream.Internal() {
		return first
	}
	return id
}
