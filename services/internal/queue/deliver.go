package queue

import (
	"context"
	"hash/maphash"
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

// take implements [OpTake].
func (l *lane) take(ctx context.Context, limit int) ([]Delivery, error) {
	if err := l.takeTurn(ctx); err != nil {
		return nil, err
	}
	var out []Delivery
	var err error
	for space, began := pageBytes, time.Now(); err == nil; {
		var need pageRequest
		if need, err = l.leaseFromPages(&out, limit, &space); need.bytes == 0 || len(out) > 0 && time.Since(began) > gatherTime {
			break
		}
		var p page
		asked := time.Now()
		if p, err = l.service.read(ctx, l.queue, l.id, need.from, need.bytes); err == nil {
			l.pages.add(p, need.bytes == pageBytes)
			if need.bytes < pageBytes && time.Since(asked) >= slowRead {
				l.fetchReady(ctx, &p)
			}
		} else if isTrimmed(err) {
			err = l.noteTrim(need.from, err)
		}
		if err == nil {
			err = context.Cause(ctx) // There may be millions of records that must wait.
		}
	}
	l.shrinkPages()
	l.endTurn()
	if len(out) == 0 {
		return nil, err
	}
	// A failed read does not hold up the records that were leased before it.
	if _, err = l.confirm(ctx); err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		l.release(out)
		return nil, err
	}
	l.service.metrics.delivered.Add(float64(len(out)))
	return out, nil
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
	} else if len(l.machine.ready)+l.machine.blocked == 0 {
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

// pageRequest asks for the read of a page, unless bytes is 0.
type pageRequest struct {
	from  meta.Offset
	bytes int
}

// readSize returns how much to read from the offset that peek has returned. l.mu is held.
func (l *lane) readSize(offset meta.Offset) int {
	switch m := l.machine; {
	case offset >= m.cursor && !m.tight:
		return pageBytes
	case offset >= m.cursor, m.blocked > 0, len(m.ready) > 1 && m.ready[1]-offset < 64:
		return pageBytes / 16
	}
	return 1 // Retries are usually far apart.
}

// leaseFromPages leases records until a limit is reached, none is available, or one is in no page.
func (l *lane) leaseFromPages(out *[]Delivery, limit int, space *int) (pageRequest, error) {
	l.mu.Lock()
	defer l.unlock()
	st, _, err := l.refresh()
	m, now, settings := l.machine, l.now(), settingsOf(l.machine.settings)
	if m.blocked > 0 { // The next records wait for these, so one worker must not get all keys.
		limit = min(limit, max(len(m.keys)/2, 32))
	}
	for passed := false; err == nil && len(*out) < limit && *space > 0; {
		offset, ok := m.peek(now, st.Tail)
		alone := offset < m.cursor && m.alone(offset)
		if !ok || len(*out) > 0 && (alone || (*out)[0].Alone) {
			break
		}
		p := l.pages.find(offset)
		if p == nil && passed && len(*out) > 0 { // The next page may have nothing to deliver either.
			break
		} else if p == nil {
			return pageRequest{offset, l.readSize(offset)}, nil
		}
		letter, next := p.find(offset)
		if letter == nil && len(m.ready) == 0 && p.skipAborted(offset) > offset {
			m.passOver(min(p.skipAborted(offset), next))
			continue
		}
		if letter == nil || letter.Omitted {
			if letter != nil && !m.schedules { // Otherwise the machine counts it.
				l.service.metrics.removed.Inc()
			}
			m.skip(next)
			continue
		}
		if !l.admit(now, &letter.Record) {
			passed = len(m.ready) == 0
			continue
		}
		r := m.lease(now)
		if letter.HeadersDropped {
			m.settle(now, r, &Settlement{Action: Reject, Reason: "the record has too many headers to be delivered; its dead letter has none"})
			continue
		}
		r.Incarnation, r.Shard, r.Redriven = l.queue.Incarnation, l.id.Shard, l.id.Stream.Internal()
		*out = append(*out, Delivery{Record: letter.Record, Receipt: r, Lease: m.firstLease(), JobTimeout: settings.JobTimeout, Alone: alone})
		*space -= letter.Size()
	}
	return pageRequest{}, err
}

// admit is [machine.admit] for a record. l.mu is held.
func (l *lane) admit(now meta.Micros, r *Record) bool {
	var key uint64
	var due meta.Micros
	if l.machine.ordered && len(r.Key) > 0 {
		key = maphash.Bytes(l.service.seed, r.Key) | 1 // Keys that collide only wait for each other.
	}
	if len(r.Headers) > 0 && !l.id.Stream.Internal() { // A redriven record has waited already.
		due = r.due()
	}
	return l.machine.admit(now, key, due)
}

// release takes back leases that no worker has received.
func (l *lane) release(deliveries []Delivery) {
	l.mu.Lock()
	defer l.unlock()
	for i := range deliveries {
		l.machine.settle(l.now(), deliveries[i].Receipt, &Settlement{Action: Release})
	}
	l.notify()
}

// wait implements [OpWait].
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
			if d, known := m.schedule.earliest(); known && d.Time > now+m.skew {
				due = time.After(time.Duration(min(d.Time-now-m.skew, micros(MaxWait))) * time.Microsecond)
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

// settle implements [OpSettle]. It returns the indexes of the stale receipts.
func (l *lane) settle(ctx context.Context, how *Settlement) (stale []int, err error) {
	var last ticket
	var doomed []meta.Offset
	l.mu.Lock()
	m, now := l.machine, l.now()
	if err := l.err; err != nil {
		l.mu.Unlock()
		return nil, err
	}
	for i, r := range how.Receipts {
		t, ok := m.settle(now, r, how)
		last = max(last, t)
		if !ok {
			stale = append(stale, i)
		} else if how.Action == Reject || how.Action == Nack && r.Attempt >= m.settings.MaxAttempts {
			doomed = append(doomed, r.Offset)
		}
	}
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
		return nil, err
	}
	l.service.metrics.settled(how.Action, len(how.Receipts)-len(stale), len(stale))
	if len(doomed) > 0 {
		l.awaitLetters(ctx, doomed)
	}
	return stale, nil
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

// configure implements [OpConfigure] for an existing queue.
func (l *lane) configure(ctx context.Context, s Settings) error {
	l.mu.Lock()
	t := l.machine.configure(s.stored())
	l.unlock()
	return l.awaitTicket(ctx, t)
}
