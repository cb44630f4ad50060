package queue

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// letterWait is how long the answers to workers wait for their records to become dead letters. The
	// failure is stored by then, so an answer is true whether or not the wait succeeds. A series of
	// answers shares this time. Otherwise a worker would pay for one upload with each reject, and its
	// other leases would expire while the bucket is unavailable.
	letterWait = 5 * time.Second
	// seriesGap is the time without such an answer after which a new series begins.
	seriesGap = time.Minute
	// gatherTime is how long a take that has a record goes on reading others.
	gatherTime = 100 * time.Millisecond
	// slowRead is the time from which a read is taken to have waited for the bucket.
	slowRead = 10 * time.Millisecond
)

func (l *lane) takeTurn(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l *lane) endTurn() { <-l.turn }

// gathering is the state of one take.
type gathering struct {
	deliveries   []Delivery
	limit, space int
	forPush      bool
	growths      []Growth // Only in a source shard of an ordered queue.
	ticket       ticket   // Of the entry with the last lease, or 0 if that is not stored.
}

// take implements [TakeRequest].
func (l *lane) take(ctx context.Context, limit int, forPush bool) ([]Delivery, error) {
	b := gathering{limit: limit, space: pageBytes, forPush: forPush}
	err := l.gather(ctx, &b)
	if len(b.deliveries) == 0 { // Otherwise a failed read does not hold up the records that were leased before it.
		return nil, err
	}
	if b.ticket == 0 {
		_, err = l.confirm(ctx)
	} else if err = l.awaitTicket(ctx, b.ticket); err != nil {
		err = meta.Errorf(meta.ErrUnavailable, "no records were leased; try again: %v", err)
	}
	if err = cmp.Or(err, context.Cause(ctx)); err != nil {
		l.release(ctx, b.deliveries)
		return nil, err
	}
	l.service.metrics.delivered.Add(float64(len(b.deliveries)))
	return b.deliveries, nil
}

// gather leases the records of a take, and reads those that are in no page.
func (l *lane) gather(ctx context.Context, b *gathering) (err error) {
	if b.growths, err = l.growths(ctx); err != nil {
		return err
	}
	if err := l.takeTurn(ctx); err != nil {
		return err
	}
	defer l.endTurn()
	defer l.shrinkPages()
	for began := time.Now(); ; {
		need, err := l.leaseFromPages(b)
		switch {
		case need.permits > 0 && len(b.deliveries) == 0:
			err = l.askPermits(ctx, need.permits)
		case need.older != precondition{} && len(b.deliveries) == 0:
			err = l.checkPrecondition(ctx, need.older)
		case need.bytes == 0 || len(b.deliveries) > 0 && time.Since(began) > gatherTime:
			return err
		default:
			err = l.readPage(ctx, need)
		}
		if err = cmp.Or(err, context.Cause(ctx)); err != nil { // There may be millions of records that must wait.
			return err
		}
	}
}

func (l *lane) readPage(ctx context.Context, need pageRequest) error {
	asked := time.Now()
	p, err := l.service.read(ctx, l.queue, l.id, need.from, need.bytes)
	if isTrimmed(err) {
		return l.noteTrim(need.from, err)
	} else if err != nil {
		return err
	}
	l.pages.add(p, need.bytes == pageBytes)
	if need.bytes < pageBytes && time.Since(asked) >= slowRead {
		l.fetchReady(ctx, &p)
	}
	return nil
}

// fetchReady reads the next retried and delayed records concurrently, so that their blocks are cached
// when their turn comes. It leaves out those that are about as close together as the records of a page.
func (l *lane) fetchReady(ctx context.Context, last *page) {
	ctx, cancel := context.WithTimeout(ctx, gatherTime) // The downloads go on after that.
	defer cancel()
	var reads sync.WaitGroup
	defer reads.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	previous, n := last.first, 0
	for offset := range l.machine.upcoming(l.now()) {
		if n == olderPages || l.machine.tight {
			break
		}
		if offset >= previous+last.next-last.first {
			previous, n = offset, n+1
			reads.Go(func() { _, _ = l.service.host.Read(ctx, l.id, offset, 1) }) // Its own read reports an error.
		}
	}
}

// noteTrim handles a read of an offset that is out of range. It returns nil if the offset was
// trimmed, which the machine now knows.
func (l *lane) noteTrim(offset meta.Offset, cause error) error {
	l.mu.Lock()
	defer l.unlock()
	st, _, err := l.refresh()
	if err == nil && st.Start <= offset {
		err = meta.Errorf(meta.ErrUnavailable, "%s: reading shard %d: %v", l.queue, l.id.Shard, cause)
	}
	return err
}

// shrinkPages drops the pages that are not worth their memory. The caller has the turn.
func (l *lane) shrinkPages() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.machine.tight {
		l.pages = pageCache{}
	} else if len(l.machine.ready) == 0 && !l.machine.order.hasBlocked() {
		l.pages.older = nil
	}
	l.pageBytes = l.pages.bytes()
	l.account()
}

// dropPages frees the pages unless a take is using them. l.mu is held.
func (l *lane) dropPages() {
	select {
	case l.turn <- struct{}{}:
		l.pages, l.pageBytes = pageCache{}, 0
		l.endTurn()
	default:
	}
}

// pageRequest asks for the read of a page, unless bytes is 0, for permits, or for a look at other shards.
type pageRequest struct {
	from           meta.Offset
	bytes, permits int
	older          precondition
}

// readSize returns how much to read from the offset that peek has returned. l.mu is held.
func (l *lane) readSize(offset meta.Offset) int {
	switch m := l.machine; {
	case offset >= m.cursor && !m.tight:
		return pageBytes
	case offset >= m.cursor, m.order.hasBlocked(), len(m.ready) > 1 && m.ready[1]-offset < 64:
		return pageBytes / 16
	}
	return 1 // Retries are usually far apart.
}

// leaseFromPages leases records until a limit is reached, none is available, or one is in no page.
func (l *lane) leaseFromPages(b *gathering) (pageRequest, error) {
	l.mu.Lock()
	defer l.unlock()
	st, _, err := l.refresh()
	m, now, settings := l.machine, l.now(), settingsOf(l.machine.settings)
	out, limit := &b.deliveries, b.limit
	if m.order.hasBlocked() { // The next records wait for these, so one worker must not get all keys.
		limit = min(limit, max(m.order.heldKeys()/2, 32))
	}
	for passed := false; err == nil && len(*out) < limit && b.space > 0 && m.pushes() == b.forPush; {
		offset, ok := m.peek(now, st.Tail)
		alone := ok && !m.order.lacksKeys() && len(m.ready) > 0 && m.alone(offset)
		if !ok || len(*out) > 0 && (alone || (*out)[0].Alone) {
			break
		}
		p := l.pages.find(offset)
		if p == nil && passed && len(*out) > 0 { // The next page may have nothing to deliver either.
			break
		} else if p == nil {
			return pageRequest{from: offset, bytes: l.readSize(offset)}, nil
		}
		letter, next := p.find(offset)
		if letter == nil && l.readsFeed() {
			l.skipPurgedGap(next)
			continue
		}
		if letter == nil && m.atCursor() && p.skipAborted(offset) > offset {
			m.passOver(min(p.skipAborted(offset), next))
			continue
		}
		if letter == nil || letter.Omitted {
			m.skip(next)
			continue
		}
		if older := l.unmetPrecondition(b.growths, &letter.Record); older != (precondition{}) {
			return pageRequest{older: older}, nil
		}
		if l.skipAtCursor(&letter.Record) || !l.admit(now, &letter.Record) || l.skipAdmitted(&letter.Record) {
			passed = m.atCursor()
			continue
		}
		if !m.permitted(now) {
			return pageRequest{permits: min(limit, m.candidates(st.Tail))}, nil
		}
		r := m.lease(now)
		if reason := l.rejectReason(&letter.Record); reason != "" {
			m.settle(now, r, &Settlement{Action: Reject, Reason: reason})
			continue
		}
		r.Incarnation, r.Shard, r.Redriven = l.queue.Incarnation, l.id.Shard, l.id.Stream.Internal()
		if *out == nil {
			*out = make([]Delivery, 0, min(limit, 1+m.candidates(st.Tail)))
		}
		*out = append(*out, Delivery{Record: letter.Record, Receipt: r, Lease: m.leases.firstLength(), JobTimeout: settings.JobTimeout, Alone: alone})
		b.space -= letter.Size()
		b.ticket = 0
		if m.storesLeases() {
			b.ticket = m.ticket()
		}
	}
	return pageRequest{}, err
}

// admit is [machine.admit] for a record. l.mu is held.
func (l *lane) admit(now meta.Micros, r *Record) bool {
	var key uint64
	var due meta.Micros
	if l.machine.ordered {
		key = r.keyHash()
	}
	if len(r.Headers) > 0 && !l.id.Stream.Internal() { // A redriven record has waited already.
		due = r.due()
	}
	return l.machine.admit(now, key, due, r.AppendTime)
}

// release takes back leases that no worker has received. If the lane stops, the next leader may have them.
func (l *lane) release(ctx context.Context, deliveries []Delivery) {
	l.mu.Lock()
	for i := range deliveries {
		l.machine.settle(l.now(), deliveries[i].Receipt, &Settlement{Action: Release})
	}
	l.notify()
	l.unlock()
	l.service.release(ctx, l.queue, deliveries)
}

// wait implements [WaitRequest].
func (l *lane) wait(ctx context.Context, limit time.Duration) (ready bool, _ error) {
	if limit == 0 {
		l.awaitScan(ctx)
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		l.mu.Lock()
		st, committed, err := l.refresh()
		var due <-chan time.Time
		if m, now := l.machine, l.now(); err == nil {
			_, ready = m.peek(now, st.Tail)
			if at := m.notBefore(now); at > now {
				due = time.After(time.Duration(min(at-now, micros(MaxWait))) * time.Microsecond)
			} else if m.cursorPause > now {
				due = time.After(time.Duration(m.cursorPause-now) * time.Microsecond)
			} else if untilDue := m.delays.untilNextDue(now); untilDue > 0 {
				due = time.After(time.Duration(min(untilDue, micros(MaxWait))) * time.Microsecond)
			}
		}
		changed := l.changes()
		l.unlock()
		if ready || err != nil {
			return ready, err
		}
		select {
		case <-due:
		case <-committed:
		case <-changed:
		case <-timer.C:
			return false, nil
		case <-l.service.draining.Done():
			return false, errStopping
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

// settle implements [SettleRequest].
func (l *lane) settle(ctx context.Context, how *Settlement, streak Streak) (_ SettleResult, err error) {
	var stale []int
	var last ticket
	var doomed []meta.Offset
	l.mu.Lock()
	m, now := l.machine, l.now()
	if err := l.err; err != nil {
		l.mu.Unlock()
		return SettleResult{}, err
	}
	m.learn(now, streak)
	for i, r := range how.Receipts {
		t, ok := m.settle(now, r, how)
		last = max(last, t)
		if !ok {
			stale = append(stale, i)
		} else if how.Action == Reject || how.Action == Nack && m.slots[r.Offset] != nil && m.slots[r.Offset].failures >= m.settings.MaxAttempts {
			doomed = append(doomed, r.Offset)
		}
	}
	streak = m.outage.streak
	if how.Action == Release {
		l.notify()
	}
	l.unlock()
	if len(stale) == len(how.Receipts) { // They may be valid with a new leader that this one has not heard of.
		_, err = l.confirm(ctx)
	} else {
		err = l.awaitTicket(ctx, last)
	}
	if err != nil {
		return SettleResult{}, err
	}
	l.service.metrics.settled(how.Action, len(how.Receipts)-len(stale), len(stale))
	if len(doomed) > 0 {
		l.awaitLetters(ctx, doomed)
	}
	return SettleResult{Stale: stale, Streak: streak}, nil
}

// awaitLetters waits until records have become dead letters, or until [letterWait] is used up.
func (l *lane) awaitLetters(ctx context.Context, offsets []meta.Offset) {
	began := time.Now()
	l.mu.Lock()
	if began.Sub(l.lastWait) >= seriesGap {
		l.waited = 0
	}
	ctx, cancel := context.WithTimeout(ctx, letterWait-l.waited)
	l.mu.Unlock()
	defer cancel()
	_ = l.await(ctx, func() bool {
		return l.overQuota || !slices.ContainsFunc(offsets, func(o meta.Offset) bool { return l.machine.slots[o] != nil })
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waited += min(time.Since(began), time.Since(l.lastWait)) // Waits that overlap count once.
	l.lastWait = time.Now()
}

// configure implements [ConfigureRequest] for an existing queue.
func (l *lane) configure(ctx context.Context, s Settings) error {
	l.mu.Lock()
	t := l.machine.configure(withPush(s.stored(), l.machine.newestSettings().Options.Push))
	l.unlock()
	return l.awaitTicket(ctx, t)
}
