package broker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/varve-io/varve/services/internal/replica"
)

const (
	scheduleEvery = time.Second
	// largeTail is the size from which a tail is uploaded in a lane for large segments.
	largeTail = 4 << 20
	// Under pressure, a pass of the scheduler seals at least minPressed tails early, and up
	// to maxPressed where thousands fill the log together.
	minPressed, maxPressed = 2, 512
	// routineDelay is how long urgent rounds may overtake a round that nothing waits for.
	routineDelay = 30 * time.Second
	// The delay after a failed round doubles from minRetryDelay to maxRetryDelay.
	minRetryDelay, maxRetryDelay = 200 * time.Millisecond, 30 * time.Second
)

// roundState is kept for a shard while an archive round is booked, or the last one has
// failed or found another leader. The shard's lock guards it.
type roundState struct {
	task     *uploadTask // nil between rounds
	oldest   moment      // when the oldest sealed but unarchived record was appended; 0: none
	failures int         // in a row
	failedAt moment
	retryAt  moment
	err      error // why the shard cannot be archived; nil after a single failure
}

// failing reports whether the shard has work that its last round failed to do. s.mu is held.
func (s *shard) failing() bool {
	r := s.tier.round
	if r == nil || r.failures == 0 && r.err == nil {
		return false
	}
	v := s.durable.View()
	return owes(&v)
}

// startArchiving starts the scheduler and the goroutines that it relies on.
func (b *Broker) startArchiving() {
	b.uploads.start(b.opts.Group, b.opts.UploadConcurrency, &b.crowded)
	b.gate.start(b)
	b.opts.Group.Go("archive", b.schedule)
	b.opts.Group.Go("lost objects", b.recheckLosses)
}

// schedule decides which shards are archived next: those whose tail is big or old
// enough or wanted, those with a mark that waits for its manifest, and, when the
// log runs short of space, the biggest tails.
//
// A shard that has not been used since the start is led for this purpose if it holds
// unarchived records. Otherwise an idle stream would keep its space in the log for ever.
func (b *Broker) schedule(ctx context.Context) error {
	tick := time.NewTicker(scheduleEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-b.sealUp:
		case <-ctx.Done():
			return nil
		}
		b.bookRounds(ctx)
	}
}

func (b *Broker) bookRounds(ctx context.Context) {
	b.gate.measure()
	st := b.log.Status()
	pressed := b.pressure.Load() && st.Pressed
	b.pressure.Store(pressed)
	followersFull := b.credit.anyFull() // The shards led here fill their logs.
	pressed = pressed || followersFull || b.gate.usage() == logCritical
	candidates := b.candidates(false)
	biggest := 0
	if pressed {
		tails := b.candidates(true)
		candidates, biggest = append(tails, candidates...), len(tails)
	}
	left, capacity, _ := b.log.Room()
	booked, renewed := 0, 0
	excess := st.Live - st.Limit/4 // Copying forward cannot deal with this part.
	minEarly := int64(0)           // Smaller tails are not sealed early.
	for i, s := range candidates {
		if renewed < mostRenewed && s.stale() {
			renewed++
			_, _ = s.renew(ctx) // The previous settings stay in effect.
		}
		early := i < biggest && (booked < minPressed || booked < maxPressed && excess > 0)
		tail, due, failing := s.book(early, minEarly)
		switch {
		case failing && left > capacity/3 && !followersFull:
			// Failing shards keep the pressure up for as long as they fail. That must
			// not turn every append of the others into an object.
			minEarly = capacity / 64
		case failing:
		case due:
			booked++
			fallthrough
		default:
			excess -= tail
		}
	}
}

// book queues an archive round if the shard is due for one. With early, a tail of at least
// minEarly bytes is due. It returns the size of the shard's tail in the log.
func (s *shard) book(early bool, minEarly int64) (tail int64, due, failing bool) {
	now := s.b.moment()
	s.mu.Lock()
	defer s.mu.Unlock()
	st, tail, r := s.core().Status(), s.b.log.Tail(s.number).Bytes, s.tier.round
	failing = s.failing()
	early = early && tail >= minEarly
	wanted := s.tier.wanted != 0 && s.tier.wanted <= st.Commit
	if s.tier.busy {
		if r != nil && r.task != nil && (early || wanted) {
			s.b.uploads.promote(r.task, now)
		}
		return tail, false, failing
	}
	if s.gone != nil || s.tier.paused || !st.Serving && (!owes(&st.View) && !s.tier.retire || s.followed()) || st.Role >= replica.Stopped {
		return tail, false, failing
	}
	if r != nil && now < r.retryAt && (r.failures > 0 || !st.Serving) && !s.b.gate.recoveredSince(r.failedAt) {
		return tail, false, failing
	}
	cfg := s.config()
	// While all that is new is still on its way to the disk there is nothing to seal.
	sealable := st.Commit >= st.ArchivedEnd && (st.Committed > st.Archived || st.Last == st.Commit)
	open := s.tier.dirty != 0 && (sealable || !st.Serving)
	urgent := early || wanted || tail >= s.b.gate.segmentBytes(cfg.SegmentBytes)
	switch {
	case st.Marks > 0, s.tier.retire && s.tier.merging == nil, s.tier.expire, s.tier.merging.ready():
	case open && (urgent || failing || s.tier.dirty.age(now) >= cfg.SegmentAge):
	default:
		return tail, false, failing
	}
	s.submitRound(now, tail, urgent)
	return tail, true, failing
}

// submitRound hands a round to the upload pool. s.mu is held.
func (s *shard) submitRound(now moment, tail int64, urgent bool) {
	if s.tier.round == nil {
		s.tier.round = &roundState{}
	}
	r := s.tier.round
	t := &uploadTask{lane: laneSmall, rank: now, failures: r.failures, run: s.runRound, yielded: s.b.gate.reconsider}
	t.overdue = func(idle time.Duration) { s.roundOverdue(t, idle) }
	switch {
	case r.failures > 0 && tail >= largeTail:
		t.lane = laneLargeRetry
	case r.failures > 0:
		t.lane = laneSmallRetry
	case tail >= largeTail:
		t.lane = laneLarge
	}
	if r.failures > 0 {
		t.rank += moment(retryDelay(r.failures))
	} else if !urgent {
		t.rank += moment(routineDelay)
	}
	s.tier.busy, r.task = true, t
	s.b.uploads.submit(t)
}

func retryDelay(failures int) time.Duration {
	return min(minRetryDelay<<min(failures-1, 10), maxRetryDelay)
}

// followed reports whether this replica follows a running leader. s.mu is held.
func (s *shard) followed() bool {
	return s.awake != nil && s.row.Members > 1 && s.awake.Status().Leader.Broker != s.b.self.Broker
}

// runRound runs one archive round and records its outcome.
func (s *shard) runRound(ctx context.Context) {
	b := s.b
	done := b.engage(s)
	err := s.archiveWhileHeld(ctx)
	done()
	if b.opts.Group.Context().Err() != nil {
		err = nil
	}
	var oldest moment
	if err != nil {
		oldest = s.oldestUnarchived(context.WithoutCancel(ctx))
	}
	s.mu.Lock()
	r := s.tier.round
	s.tier.busy, r.task = false, nil
	s.freshen()
	if s.gone != nil {
		b.purgeSoon() // The purge waits until the shard's uploads have ended.
	}
	switch {
	case s.gone != nil, err == nil && s.serving.Load():
		s.tier.round = nil
	case err == nil:
		// Another broker leads. What made the shard due, such as a mark without a manifest,
		// stays until this replica hears from that broker.
		now := b.moment()
		s.tier.round = &roundState{failedAt: now, retryAt: now + moment(scheduleEvery)}
	default:
		r.failures++
		delay := retryDelay(r.failures)
		delay -= rand.N(delay / 4) // Shards that failed together do not retry together.
		r.failedAt = b.moment()
		r.retryAt = r.failedAt + moment(delay)
		if oldest != 0 {
			r.oldest = oldest
		}
		if r.failures > 1 || r.err != nil {
			r.err = err
		}
		b.events.archiveFailed(s.id, err, delay)
		if delay < scheduleEvery {
			time.AfterFunc(delay, func() { poke(b.sealUp) })
		}
	}
	s.mu.Unlock()
	b.kick()
}

// roundOverdue counts a round that hangs as a failure. The round goes on.
func (s *shard) roundOverdue(t *uploadTask, idle time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.tier.round
	if r == nil || r.task != t {
		return
	}
	s.b.events.archiveFailures.Inc()
	if r.err == nil {
		s.b.opts.Logger.Warn("archiving makes no progress; the data stays in the log", "shard", s.id.String(), "for", idle.Round(time.Second))
	}
	if r.failures == 0 || r.err == nil {
		r.err = fmt.Errorf("no progress for %v: the object store does not answer, or keeps failing the request", idle.Round(time.Second))
	}
}

// runMerge merges a shard's small segments in the upload pool. It returns when the merge has
// ended or stalled, so that a merge that hangs does not hold up those of other shards.
func (b *Broker) runMerge(ctx context.Context, s *shard) {
	yielded := make(chan struct{}, 1)
	b.uploads.submit(&uploadTask{lane: laneMerge, yielded: func() { poke(yielded) }, run: func(ctx context.Context) {
		done := b.engage(s)
		err := s.merge(ctx)
		done()
		s.mu.Lock()
		gone := s.gone
		s.mu.Unlock()
		if gone != nil {
			b.purgeSoon() // The purge waits until the shard's uploads have ended.
		} else if err != nil && b.opts.Group.Context().Err() == nil {
			b.events.archiveFailures.Inc()
			b.opts.Logger.Warn("small segments were not merged; they stay as they are until the next archive", "shard", s.id.String(), "error", err)
		}
	}})
	select {
	case <-yielded:
	case <-ctx.Done():
	}
}
