package table

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

const (
	// scanBytes is the size of the pages in which the log is read.
	scanBytes = 1 << 20
	// transactionWait is how long a read waits for open transactions before it tells its caller to try again.
	transactionWait = 5 * time.Second
	// sampleKeys is the number of keys from which a build estimates how many will follow.
	sampleKeys = 8192
	// maxReserved bounds what all builds reserve on such estimates.
	maxReserved = 1 << 30
)

// leader is the table of one shard during one term.
type leader struct {
	service    *Service
	shard      Shard
	namespace  string
	number     uint64
	config     atomic.Pointer[Config]
	maintained atomic.Bool

	// turn holds a token while a goroutine applies records, or decides writes and so needs the
	// index to stay as it is. The fields of state change only with both the turn and mu.
	turn chan struct{}

	mu sync.Mutex
	state
	closed   bool
	overflow overflow
	counted  struct{ keys, bytes, requests int64 } // The share of this index in the service's totals.
	writer   writer
}

// state is what follows from the records below next.
type state struct {
	index   index
	answers answers
	next    meta.Offset
	start   meta.Offset // The shard's first offset.
	// lostBelow is the first offset after the last trim that may have removed keys.
	lostBelow meta.Offset
	// afterMisplaced is the offset after the last record whose key belongs to another shard, or 0.
	afterMisplaced meta.Offset

	built   bool    // The index has reached the end of the log at some time.
	current instant // When it last had, or else when the build began.
	doubted bool    // Some deadlines are too late, because the clock was in doubt.
	// expires has, by offset, when such records expire by the wall clock. It has only those that the build found.
	expires map[meta.Offset]meta.Micros
}

// overflow records that plain appends have stored far more keys than the index may hold.
type overflow struct {
	err   error
	until instant
	limit int64
	start meta.Offset
}

func (l *leader) version(offset meta.Offset) string {
	id := l.config.Load().ID
	return Version{id.Incarnation, l.shard.Lineage(), id.Shard, offset}.String()
}

func (l *leader) errEnded() error {
	return meta.Errorf(meta.ErrUnavailable, "shard %s: its leader has changed: try again", l.config.Load().ID)
}

func (l *leader) close() {
	l.turn <- struct{}{} // Whoever has the turn stops soon, because the term has ended.
	defer l.endTurn()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.reset(0)
}

func (l *leader) takeTurn(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "shard %s: timed out waiting for the table's index: %w", l.config.Load().ID, context.Cause(ctx))
	}
}

func (l *leader) endTurn() { <-l.turn }

// reset empties the index, so that it is built again. The caller has the turn and holds l.mu.
func (l *leader) reset(start meta.Offset) {
	l.state = state{next: start, start: start, lostBelow: start, current: l.service.now()}
	l.changed()
}

// changed updates the totals and the expiry timer. The caller holds l.mu.
func (l *leader) changed() {
	l.service.bytes.Add(l.index.bytes - l.counted.bytes)
	l.service.metrics.keys.Add(float64(l.index.count - l.counted.keys))
	requests := int64(len(l.answers.byID))
	l.service.keyPool.Add(l.namespace, l.index.bytes-l.counted.bytes)
	l.service.requestPool.Add(l.namespace, (requests-l.counted.requests)*requestCost)
	l.counted.keys, l.counted.bytes, l.counted.requests = l.index.count, l.index.bytes, requests
	l.scheduleExpiry()
}

// confirm is [Shard.Confirm] that also waits for the open transactions behind which committed records lie.
func (l *leader) confirm(ctx context.Context) error {
	if err := l.shard.Confirm(ctx); err != nil {
		return err
	}
	ends := l.shard.Ends()
	if ends.Stable() >= ends.Visible() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, transactionWait)
	defer cancel()
	if err := l.shard.Wait(ctx, ends.Visible()-1); err != nil || l.shard.Ends().Stable() >= ends.Visible() {
		return err
	}
	return fmt.Errorf("shard %s: %w", l.config.Load().ID, participant.ErrPending)
}

// inspect calls f under l.mu, with an index that covers everything that this broker knew to be
// committed when inspect was called.
func (l *leader) inspect(ctx context.Context, f func()) error {
	ends := l.shard.Ends()
	l.mu.Lock()
	if l.built && l.next >= ends.Stable() && l.start >= ends.Start && !l.clockAccepted() && !l.answers.needPruning(l.service.now()) {
		defer l.mu.Unlock()
		f()
		return nil
	}
	l.mu.Unlock()
	if err := l.takeTurn(ctx); err != nil {
		return err
	}
	defer l.endTurn()
	if err := l.catchUp(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	return nil
}

// clockAccepted reports whether the deadlines can now be computed better than they were.
func (l *leader) clockAccepted() bool {
	if !l.doubted {
		return false
	}
	_, verified := l.service.opts.Host.EarliestTime()
	return verified
}

// catchUp applies the committed records that the index lacks. The caller has the turn. The
// progress of a call that fails is kept.
func (l *leader) catchUp(ctx context.Context) error {
	c, ends, began := l.config.Load(), l.shard.Ends(), l.service.now()
	l.mu.Lock()
	closed, o := l.closed, l.overflow
	if l.current == 0 || l.next < ends.Start || l.clockAccepted() {
		l.reset(ends.Start)
	} else if l.start < ends.Start {
		if l.start = ends.Start; l.index.trim(ends.Start) {
			l.lostBelow = ends.Start
			l.changed()
		}
	}
	if l.answers.needPruning(began) {
		l.answers.prune(began)
		l.changed()
	}
	l.mu.Unlock()
	if closed {
		return l.errEnded()
	}
	if began < o.until && o.limit == c.IndexBytes && o.start == ends.Start {
		return o.err
	}
	if l.next < ends.Stable() {
		if err := l.applyLog(ctx, ends.Stable()); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.built {
		l.built = true
		l.index.shrink()
		l.service.metrics.builds.Observe(time.Duration(l.service.now() - l.current).Seconds())
		l.scheduleExpiry()
	}
	l.current = began
	return nil
}

// applyLog applies the records up to at least the given tail. The caller has the turn.
func (l *leader) applyLog(ctx context.Context, tail meta.Offset) error {
	ctx, cancel := l.bounded(ctx)
	defer cancel()
	cursor, err := l.shard.Open(ctx)
	if err != nil {
		return err
	}
	defer cursor.Close()
	// Compaction may have removed deletes that an index this old has not seen.
	stale := l.next > l.start && time.Duration(l.service.now()-l.current) >= l.config.Load().DeleteRetention
	reserved, share := l.built, int64(0)
	defer func() { l.release(share, tail) }()
	for l.next < tail {
		page, err := cursor.Read(ctx, l.next, scanBytes)
		if err == nil && (ctx.Err() != nil || page.Next <= l.next) {
			err = l.errEnded()
		}
		if err != nil {
			return l.readFailed(err)
		}
		l.mu.Lock()
		gap := false
		for _, e := range page.Entries {
			gap = gap || e.Offset > page.SkipAborted(l.next)
			if err = l.apply(e.Payload, e.Time); err != nil {
				break
			}
		}
		if err == nil {
			gap, l.next = gap || page.SkipAborted(l.next) < page.Next, page.Next
		}
		if !reserved && len(l.index.items) >= sampleKeys && l.next < tail {
			reserved, share = true, l.reserveFor(tail)
		}
		if gap && stale {
			stale = false
			l.reset(l.start)
		}
		l.mu.Unlock()
		cursor.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// reserveFor sizes the index as if the rest of the log had the same share of new keys, which spares
// a build most of its copying. It returns its share of what all builds together may reserve. The
// caller has the turn and holds l.mu.
func (l *leader) reserveFor(tail meta.Offset) (share int64) {
	x, s, free := &l.index, l.service, int64(maxReserved)
	if s.opts.Memory > 0 {
		free = min(free, s.opts.Memory-s.bytes.Load())
	}
	limit := min(l.config.Load().IndexBytes, free-s.reserved.Load())
	factor := min(float64(tail-l.start)/float64(l.next-l.start), float64(limit)/float64(x.bytes+x.waste))
	if factor <= 1 {
		return 0
	}
	share = int64(factor * float64(x.bytes+x.waste))
	if s.reserved.Add(share) > free { // Another build came first.
		s.reserved.Add(-share)
		return 0
	}
	x.reserve(int(1.05 * factor * float64(len(x.items))))
	return share
}

// release returns the share that a build has reserved, and frees the space if the build has stopped
// before the tail. The caller has the turn.
func (l *leader) release(share int64, tail meta.Offset) {
	if share == 0 {
		return
	}
	if l.next < tail {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.index.shrink()
	}
	l.service.reserved.Add(-share)
}

// bounded returns a context that also ends with the term.
func (l *leader) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(l.shard.Context(), cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// readFailed makes the error of a read retryable if the shard has changed during the read.
func (l *leader) readFailed(err error) error {
	if _, trimmed := errors.AsType[*meta.OffsetOutOfRange](err); trimmed {
		return meta.Errorf(meta.ErrUnavailable, "shard %s was trimmed while its table was read: try again", l.config.Load().ID)
	}
	if l.shard.Context().Err() != nil && !errors.Is(err, meta.ErrDeleted) {
		return l.errEnded()
	}
	return err
}
