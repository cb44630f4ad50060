package queue

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// storeTimeout bounds the commit of one entry, and one attempt to store dead letters.
	storeTimeout = 30 * time.Second
	// checkEvery is how often a lane looks for the end of its term and for idleness.
	checkEvery = time.Second
	// tickSpacing is the least time between two searches for expired leases.
	tickSpacing = 10 * time.Millisecond
	// linger is how long a lane without callers and leases is kept.
	linger = 10 * time.Second
	// lingerDying replaces linger while dead letters cannot be stored. The next lane tries again.
	lingerDying = 10 * time.Minute
	// warnEvery is the least time between two warnings about removed records.
	warnEvery = time.Minute
)

// lane drives the machine of one queue in one shard. Its goroutine writes the entries and ends
// leases and delays.
type lane struct {
	service *Service
	queue   Ref
	id      meta.ShardID
	shard   Shard
	feed    Feed // It is nil unless the queue's stream is a feed.
	began   time.Time

	work         chan struct{}    // Wakes the goroutine.
	scans        chan struct{}    // Wakes scanSpans.
	ended        chan struct{}    // Closed when the lane has left the service and writes nothing more.
	lockRequests chan lockRequest // To the locker.

	turn  chan struct{} // A lock that a context can interrupt. It guards the pages.
	pages pageCache

	mu      sync.Mutex
	machine *machine
	changed chan struct{} // Closed when the machine has changed. Nil while no caller waits.
	err     error         // Why the lane has stopped.
	users   int
	used    time.Time
	wakeAt  meta.Micros  // When the goroutine runs next at the latest.
	removed uint64       // The last count of removed records that was reported.
	warned  time.Time    // When removed records were last logged.
	storing bool         // An entry is on its way. It may still be committed although the lane has stopped.
	index   []letterPage // See findCopies.

	pageBytes int   // The size of the pages after the last take.
	counted   int64 // What the lane has added to the service's memory.
	overQuota bool  // The namespace's quota has refused the last dead letters.

	purgedBelow meta.Offset // The lane has skipped no copy of a purged source from here on.

	waited   time.Duration // How much of letterWait the current series of answers has used.
	lastWait time.Time     // When the last of those waits ended.
}

// now is the wall time at the lane's start plus the monotonic time since, so that a jump of the
// clock ends no lease.
func (l *lane) now() meta.Micros {
	return meta.MicrosOf(l.began) + meta.Micros(time.Since(l.began)/time.Microsecond)
}

// refresh gives the machine the shard's start offset and the time, and stops the lane if its term
// is over. l.mu is held.
func (l *lane) refresh() (State, <-chan struct{}, error) {
	st, committed, err := l.shard.State(l.queue.Group)
	if err == nil && st.Term != l.machine.term {
		err = replica.ErrQueueChanged
	}
	if err != nil {
		l.stop(err)
	}
	if l.err != nil {
		return st, nil, l.err
	}
	l.machine.trim(st.Start)
	l.machine.crowded = st.Crowded
	l.machine.delays.observe(l.now(), &st)
	if removed := st.Position.Queue.Removed; removed > l.removed {
		l.service.metrics.removed.Add(float64(removed - l.removed))
		if time.Since(l.warned) >= warnEvery {
			l.warned = time.Now()
			l.service.log.Warn("records were removed before a queue finished them, by a trim, a maximum compaction lag, or because of --expire-jobs",
				"stream", l.queue.Stream.String(), "shard", l.id.Shard, "group", l.queue.Group, "records", removed-l.removed, "total", removed)
		}
		l.removed = removed
	}
	return st, committed, nil
}

// stop makes the lane refuse all calls and end. l.mu is held.
func (l *lane) stop(why error) {
	if l.err == nil {
		l.err = why
		l.account()
		l.notify()
		job.Notify(l.work)
	}
}

// notify wakes the callers that wait for a change. l.mu is held.
func (l *lane) notify() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// changes returns the channel that notify closes. l.mu is held.
func (l *lane) changes() <-chan struct{} {
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// unlock releases l.mu, and wakes the goroutine if the machine needs it.
func (l *lane) unlock() {
	if m := l.machine; m.dirty() || m.deadline() < l.wakeAt || len(m.dying) > 0 {
		job.Notify(l.work)
	}
	l.mu.Unlock()
}

// await waits until done, which runs under l.mu, returns true.
func (l *lane) await(ctx context.Context, done func() bool) error {
	for {
		l.mu.Lock()
		ok := done()
		err, storing, changed := l.err, l.storing, l.changes()
		l.mu.Unlock()
		if ok {
			return nil
		} else if err != nil && !storing {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitTicket waits until an entry is committed.
func (l *lane) awaitTicket(ctx context.Context, t ticket) error {
	if err := l.await(ctx, func() bool { return l.machine.stored >= t }); err != nil {
		return meta.Errorf(meta.ErrUnknown, "%s: the change may not be stored: %v", l.queue, err)
	}
	return nil
}

// confirm returns the state after a majority has confirmed that the lane's term goes on.
func (l *lane) confirm(ctx context.Context) (State, error) {
	if err := l.shard.Confirm(ctx); err != nil {
		return State{}, err
	}
	l.mu.Lock()
	defer l.unlock()
	st, _, err := l.refresh()
	return st, err
}

// unlockAndConfirm releases l.mu, and waits until what the machine has said so far is known to be true.
func (l *lane) unlockAndConfirm(ctx context.Context) error {
	t, unwritten := l.machine.ticket(), l.machine.next.needed
	l.unlock()
	err := l.awaitTicket(ctx, t)
	if err == nil && !unwritten { // Otherwise the commit has confirmed the term.
		_, err = l.confirm(ctx)
	}
	return err
}

// run is the lane's goroutine.
func (l *lane) run(ctx context.Context) {
	var helpers sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	dying := make(chan struct{}, 1)
	helpers.Go(func() { l.storeLetters(ctx, dying) })
	helpers.Go(func() { l.service.host.KeepInUse(ctx, l.queue, l.hasLeases) })
	helpers.Go(func() { l.scanSpans(ctx) })
	if l.id.Stream.Internal() {
		trims := job.Periodic{Name: job.DeadLetters, Pass: (&trimmer{lane: l}).trim, Delay: trimEvery, Every: trimEvery}
		helpers.Go(func() { _ = trims.Run(ctx) }) // No pass ends the job.
	}
	if m := l.machine; m.ordered && !m.internal {
		helpers.Go(func() { l.checkLocks(ctx) })
	} else if m.ordered && l.id.Shard == redrivenShard {
		helpers.Go(func() { (&locker{lane: l, shards: map[uint32]*shardLocks{}}).run(ctx) })
	}
	timer := time.NewTimer(0)
	for {
		select {
		case <-l.work:
		case <-timer.C:
		case <-ctx.Done():
			l.mu.Lock()
			l.stop(errStopping)
			l.mu.Unlock()
		}
		sleep, err := l.step(ctx, dying)
		if err != nil {
			break
		}
		timer.Reset(sleep)
	}
	cancel()
	l.keepReasons()
	l.service.remove(l)
	helpers.Wait()
	l.shard.Close()
}

// The memory of a lane without records, and of a slot.
const laneBytes, slotBytes = 32 << 10, 128

// account updates what the lane counts toward the memory of its namespace. l.mu is held.
func (l *lane) account() {
	var bytes int64
	if m := l.machine; l.err == nil {
		bytes = int64(laneBytes + l.pageBytes + m.delays.schedule.bytes() + slotBytes*len(m.slots) + slotBytes/4*m.leases.settledCount())
	}
	memory, namespace := &l.service.memory, l.queue.Stream.Namespace
	memory.Add(namespace, bytes-l.counted)
	l.counted, l.machine.tight = bytes, !memory.Admits(namespace, 0)
}

func (l *lane) hasLeases() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.leases.count > 0
}

var errStopping = meta.Errorf(meta.ErrUnavailable, "the broker is stopping: try again or use another broker")

// step ends what is due and writes at most one entry. It returns how long the goroutine may sleep.
func (l *lane) step(ctx context.Context, dying chan struct{}) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	st, _, err := l.refresh()
	if err != nil {
		return 0, err
	}
	m := l.machine
	if now := l.now(); now >= m.deadline() {
		l.service.metrics.expired.Add(float64(m.tick(now)))
		l.notify()
	}
	if len(m.dying) > 0 { // This comes before the entry, because a busy queue always has one to write.
		job.Notify(dying)
	}
	if l.toScan() != nil {
		job.Notify(l.scans)
	}
	if m.tight {
		m.delays.schedule.forget(m.delays.dueClock(l.now()) + micros(time.Hour))
		l.dropPages()
	}
	l.account()
	if progress := m.flush(); progress != nil {
		progress.Group, l.storing = l.queue.Group, true
		l.mu.Unlock()
		bounded, cancel := context.WithTimeout(ctx, storeTimeout)
		err := l.shard.Store(bounded, m.term, progress)
		cancel()
		l.mu.Lock()
		l.storing = false
		l.notify()
		if err != nil {
			l.service.metrics.failedStores.Inc()
			l.stop(err)
			return 0, err
		}
		m.committed(l.now())
		if m.ordered != m.settings.Options.Ordered {
			l.stop(replica.ErrQueueChanged)
		}
		job.Notify(l.work) // More may have arrived, and the entry may have counted trimmed records.
		return checkEvery, nil
	}
	keep := linger
	if len(m.dying) > 0 {
		keep = lingerDying
	}
	if awaitsTrim(l.id, &st) {
		keep = lingerUntrimmed
	}
	if l.users > 0 || m.leases.count > 0 || m.granted > l.now() || m.permits.count > 0 && m.permits.until > l.now() {
		l.used = time.Now()
	} else if time.Since(l.used) >= keep {
		l.stop(replica.ErrQueueChanged)
		return 0, l.err
	}
	now := l.now()
	l.wakeAt = min(m.deadline(), now+meta.Micros(checkEvery/time.Microsecond))
	return max(time.Duration(l.wakeAt-now)*time.Microsecond, tickSpacing), nil
}
