package feed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// pruneEvery is longer than a source keeps an old floor, so that only a fault causes a scan.
	pruneEvery = 4 * checkpointEvery
	// scanOffsets is how far one scan extends an index. The sources that it finds need not wait for the next.
	scanOffsets = 1 << 16
	// failureShown is how long after a failed append no hibernating sources are woken.
	failureShown = time.Minute
)

// sink appends the copies of one shard of a feed while this broker leads it.
type sink struct {
	*feed
	id meta.ShardID

	turn    turn // It guards the following fields, and keeps the appends in the order of the index.
	term    *sinkTerm
	refused int // The size of the last batch if the quota has refused it.

	failed atomic.Pointer[failure] // Nil if the last append has succeeded.
}

type failure struct {
	err  error
	time time.Time
}

// sinkTerm lasts while one leadership goes on and none of its appends fails.
type sinkTerm struct {
	*index
	shard  Shard
	ctx    context.Context
	end    context.CancelCauseFunc
	last   chan struct{} // Closed when the last append has been answered. They are answered in order.
	scan   chan struct{}
	missed Missed
}

// Receive handles a message for a feed's shard. The error is a [meta.NotLeader] if another broker leads that.
func (s *Service) Receive(ctx context.Context, m Message) (Reply, error) {
	f, err := s.findFresh(ctx, m.Feed)
	if err != nil {
		return Reply{}, err
	}
	if f.config.Load().Paused { // The sources wait and try again, as in an outage of the feed.
		return Reply{}, meta.Errorf(meta.ErrUnavailable, "feed %s is paused: resume it with `varve stream update %[1]s --feed-paused=false`", m.Feed.Stream)
	}
	shard, err := s.broker.Lead(ctx, m.Feed)
	if err != nil {
		return Reply{}, err
	}
	k := &f.sinks[m.Feed.Shard]
	if err := k.turn.take(ctx); err != nil {
		return Reply{}, err
	}
	reply, err := k.accept(ctx, shard, &m)
	if err != nil {
		k.turn.give()
		return Reply{}, err
	}
	t, answered := k.term, k.term.last
	k.turn.give()
	select {
	case <-answered:
	case <-ctx.Done():
	}
	if err = cmp.Or(context.Cause(ctx), context.Cause(t.ctx)); err == nil && m.Archive {
		err = shard.Archive(ctx)
	}
	return reply, err
}

// accept judges the parts of a message and proposes their copies. The caller has the turn.
func (k *sink) accept(ctx context.Context, shard Shard, m *Message) (Reply, error) {
	t, st, err := k.open(ctx, shard)
	if err != nil {
		return Reply{}, err
	}
	if err := k.withoutPurged(m); err != nil {
		return Reply{}, err
	}
	charged := len(m.Batch)
	if len(m.Parts) == 0 && !m.Archive {
		charged = k.refused
	}
	limits, settle, err := k.cluster.Admit(ctx, k.id, charged)
	if err != nil {
		k.refused = cmp.Or(charged, k.refused)
		return Reply{}, err
	} else if charged > 0 {
		k.refused = 0
	}
	at, missed := t.tail, Missed{Last: k.broker.Now()}
	next, accepted := t.judgeAll(m.Parts, st.Start, &missed)
	if t.wanted < t.first {
		job.Notify(t.scan)
	}
	data, err := k.acceptedCopies(m, accepted)
	if err == nil && len(data) > 0 {
		err = k.extendHold(ctx, m.LatestDue, limits.Retention)
	}
	if err == nil {
		err = k.write(ctx, data, at, missed, st.Stored.Metadata)
	}
	if err != nil {
		data = nil
		k.fail(t, err)
	}
	settle(len(data))
	reply := Reply{End: End{t.lineage, st.Start, t.tail, limits.MaxValue}, Next: next, Indexed: t.first}
	if f := k.failed.Load(); f != nil && time.Since(f.time) < failureShown {
		reply.Failure = f.err.Error()
	}
	return reply, err
}

// fail ends a term, whose index has copies that the shard may lack.
func (k *sink) fail(t *sinkTerm, err error) {
	k.failed.Store(&failure{err, time.Now()})
	t.end(err)
}

// open returns the current term, which it begins if necessary.
func (k *sink) open(ctx context.Context, shard Shard) (*sinkTerm, State, error) {
	st, err := shard.State(MissedPosition)
	if t := k.term; err != nil || t != nil && t.shard == shard && t.ctx.Err() == nil {
		return t, st, err
	} else if t != nil {
		t.end(errChanged)
	}
	if err = shard.Drain(ctx); err == nil {
		st, err = shard.State(MissedPosition)
	}
	if err != nil {
		return nil, st, err
	}
	t := &sinkTerm{index: newIndex(st.Lineage, st.Tail), shard: shard, last: make(chan struct{}), scan: make(chan struct{}, 1), missed: MissedIn(st.Stored)}
	t.counted = countedIn(st.Stored)
	if k.Twins.EmptyIndex {
		t.first = 0
	}
	close(t.last)
	t.ctx, t.end = context.WithCancelCause(k.ctx)
	k.term = t
	k.broker.Go(func() { k.maintain(t) })
	return t, st, nil
}

var errChanged = meta.Errorf(meta.ErrUnavailable, "the feed's shard is changing its leader")

// acceptedCopies returns a batch with the copies of the accepted parts, or nil if there are none.
func (k *sink) acceptedCopies(m *Message, accepted []bool) ([]byte, error) {
	if len(m.Batch) == 0 || !slices.Contains(accepted, false) {
		return m.Batch, nil
	}
	var all, kept []batch.Record
	for r, err := range k.codec.Records(m.Batch) {
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	for i, p := range m.Parts {
		if accepted[i] {
			kept = append(kept, all[:p.Copies]...)
		}
		all = all[p.Copies:]
	}
	if len(kept) == 0 {
		return nil, nil
	}
	return k.codec.Encode(kept, batch.None, batch.NoProducer())
}

// write commits the count of missed records, and then proposes the copies that follow them. Stored is
// the earlier metadata of [MissedPosition].
func (k *sink) write(ctx context.Context, data []byte, at meta.Offset, missed Missed, stored string) (err error) {
	if k.Twins.NoCount {
		missed = Missed{}
	}
	t, before := k.term, k.term.missed
	if t.missed.Add(missed); t.missed != before {
		if err := t.shard.Store(ctx, MissedPosition, 0, t.missed.metadata()+string(t.counted)); err != nil {
			return err
		}
	}
	if answered, count := make(chan struct{}), t.tail-at; len(data) > 0 {
		t.last = answered
		err = t.shard.Append(ctx, data, at, func(err error) {
			if err != nil {
				k.fail(t, err)
			} else {
				k.failed.Store(nil)
				k.metrics.copied.Add(float64(count))
			}
			close(answered)
		})
	}
	if t.missed != before && err == nil {
		k.noteMissed(missed)
	} else if t.missed != before { // The parts come again.
		ctx, cancel := context.WithTimeout(k.ctx, callTimeout)
		defer cancel()
		_ = t.shard.Store(ctx, MissedPosition, 0, stored) // Otherwise the count is too high.
	}
	return err
}

// maintain extends and prunes the index of a term. It ends the term when no source is active.
func (k *sink) maintain(t *sinkTerm) {
	scan := false // A part needs more of the index. Any other pass prunes it.
	_ = job.Periodic{
		Name: job.Feeds, Delay: pruneEvery, Every: pruneEvery,
		Await: func(ctx context.Context) error {
			select {
			case <-t.scan:
				scan = true
			case <-ctx.Done():
			}
			return nil
		},
		Pass: func(ctx context.Context) error {
			if !scan {
				k.pruneIndex(t)
				return nil
			}
			scan = false
			err := k.extendIndex(t)
			if err == nil || ctx.Err() != nil {
				return nil
			}
			k.metrics.failures.Inc()
			job.Sleep(ctx, maxPause)
			return fmt.Errorf("some sources wait, because reading shard %s failed: %w", k.id, err)
		},
	}.Run(t.ctx) // No pass ends the job.
	k.turn.do(k.ctx, func() {
		if k.term == t {
			k.term = nil
		}
	})
}

func (k *sink) pruneIndex(t *sinkTerm) {
	k.turn.do(k.ctx, func() {
		t.prune()
		if len(t.sources) == 0 {
			t.end(errChanged)
		}
	})
}

// extendIndex reads some of the copies before the index, if a part needs them.
func (k *sink) extendIndex(t *sinkTerm) error {
	st, err := t.shard.State(MissedPosition)
	if err != nil {
		t.end(err)
	}
	var from, until meta.Offset
	k.turn.do(t.ctx, func() { from, until = max(t.wanted, st.Start, t.first-min(t.first, scanOffsets)), t.first })
	if err != nil || from >= until {
		return nil
	}
	cursor, found := t.shard.Open(), map[Source]indexed{}
	defer cursor.Close()
	for at := from; at < until; {
		page, err := cursor.Read(t.ctx, at, partBytes)
		if _, trimmed := errors.AsType[*meta.OffsetOutOfRange](err); trimmed || err == nil && page.Next <= at {
			return nil // The next part asks again.
		}
		for i := 0; i < len(page.Entries) && err == nil; i++ {
			offset := page.Entries[i].Offset
			err = k.codec.Views(page.Entries[i].Payload, func(v *batch.View) bool {
				source, origin := originOf(v)
				offset++
				found[source] = indexed{next: origin + 1, at: offset}
				return true
			})
		}
		if err != nil {
			return err
		}
		at = page.Next
		cursor.Release()
	}
	k.turn.do(t.ctx, func() { t.extend(from, found) })
	job.Notify(t.scan)
	return nil
}
