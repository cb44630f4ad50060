package broker

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// Retention lets whole segments go, oldest first:
//
//	a new manifest, a new leader, or the oldest segment's time
//	  -> which of them are beyond what the stream keeps -> a trim through the log
//	  -> mark and manifest without them -> swept, once no reader needs them
//
// A sleeping shard has its time in the catalog, and is woken for it.

// expiries are shards by when their oldest records go. One that says something else by
// then is passed over.
type expiries []expiring

type expiring struct {
	at moment
	s  *shard
}

func (e expiries) Len() int           { return len(e) }
func (e expiries) Less(i, j int) bool { return e[i].at < e[j].at }
func (e expiries) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }

// Push is heap.Interface's.
func (e *expiries) Push(x any) { *e = append(*e, x.(expiring)) }

// Pop is heap.Interface's.
func (e *expiries) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	(*e)[last] = expiring{}
	*e = (*e)[:last]
	return x
}

// retention is what a stream keeps.
func retention(c catalog.StreamConfig) tiering.Retention {
	return tiering.Retention{Age: c.RetentionAge, Bytes: uint64(c.RetentionBytes), Records: uint64(c.RetentionRecords)}
}

// expire has the archivers look at shards whose oldest records are old enough.
func (b *Broker) expire() { b.expireUntil(b.moment()) }

// expireAll has every shard that waits for its retention looked at now.
func (b *Broker) expireAll() {
	b.expireUntil(b.moment() + moment(lookEvery))
	b.purgeSoon() // It wakes hibernating shards.
}

func (b *Broker) expireUntil(now moment) {
	l := &b.busy
	for {
		l.mu.Lock()
		if len(l.expiries) == 0 || l.expiries[0].at > now {
			l.mu.Unlock()
			return
		}
		e := heap.Pop(&l.expiries).(expiring)
		l.mu.Unlock()
		e.s.mu.Lock()
		if e.s.tier.expires == e.at {
			e.s.expireLocked()
		}
		e.s.mu.Unlock()
	}
}

// expireNow has the shard looked at if it has a retention.
func (s *shard) expireNow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked()
}

func (s *shard) expireLocked() {
	if s.tier.expires = 0; s.gone == nil && s.serving.Load() && retention(s.config()) != (tiering.Retention{}) {
		s.tier.expire = true
		s.attend()
		poke(s.b.sealUp)
	}
}

// applyRetention runs retain. A failure is counted and retried later. It does not fail the
// round, because new records can be archived whether or not old ones expire.
func (s *shard) applyRetention(ctx context.Context) {
	if err := s.retain(ctx); err != nil && ctx.Err() == nil && s.serving.Load() {
		if suggestsLoss(err) {
			err = cmp.Or(s.confirmLoss(ctx, 0), err)
		}
		s.b.events.archiveFailures.Inc()
		s.b.opts.Logger.Warn("retention was not applied; trying again", "shard", s.id.String(), "error", err, "again in", maxRetryDelay)
		s.lookAgain(s.b.moment() + moment(maxRetryDelay))
	}
}

// retain trims what the stream does not keep, and notes when to look again.
func (s *shard) retain(ctx context.Context) error {
	s.mu.Lock()
	s.tier.expire = false
	keep, start := retention(s.config()), s.seen.Start
	s.mu.Unlock()
	if keep == (tiering.Retention{}) {
		return nil
	}
	if keep.Age > 0 {
		s.b.wallClock.aging.note(s.id.Stream)
	}
	m, err := s.manifest(ctx)
	if err != nil || m == nil {
		return err
	}
	date, suspended := s.b.verifiedTime()
	if suspended != nil && keep.Age > 0 {
		keep.Age = 0
		s.lookAgain(s.b.moment() + moment(lookEvery)) // or sooner, by expireAll
	}
	to, err := s.b.opts.Store.Retained(ctx, m, keep, date)
	if err != nil {
		return err
	}
	if keep.Age > 0 {
		to = max(to, s.expiredByObservation(m, keep.Age, date))
	}
	if to > start {
		if _, _, err := s.command(ctx, &replica.Propose{Kind: replica.ProposeTrim, Start: to}, 64); err != nil {
			return err
		}
	}
	next, err := s.nextExpiry(ctx, m, max(to, start))
	if err == nil && next > 0 && keep.Age > 0 {
		wait := min(next-date, meta.Micros(keep.Age.Microseconds())+1)
		s.lookAgain(s.b.moment() + moment(max(time.Duration(wait)*time.Microsecond, time.Second)))
	}
	return err
}

// lookEvery is after how long a shard with a retention by age is looked at again, at the
// latest: so long the list holds on to one that is gone.
const lookEvery = time.Hour

// lookAgain has the shard looked at then, unless it will be before.
func (s *shard) lookAgain(at moment) {
	at = min(at, s.b.moment()+moment(lookEvery))
	s.mu.Lock()
	if s.tier.expires != 0 && s.tier.expires <= at {
		s.mu.Unlock()
		return
	}
	s.tier.expires = at
	s.mu.Unlock()
	l := &s.b.busy
	l.mu.Lock()
	defer l.mu.Unlock()
	heap.Push(&l.expiries, expiring{at, s})
}

// nextExpiry is when the oldest segment that holds something from an offset on grows too
// old; 0: never.
func (s *shard) nextExpiry(ctx context.Context, m *tiering.Manifest, from meta.Offset) (meta.Micros, error) {
	s.mu.Lock()
	age := s.config().RetentionAge
	s.mu.Unlock()
	if age == 0 {
		return 0, nil
	}
	for ref, err := range s.b.opts.Store.Segments(ctx, m, from) {
		return ref.LastTime + meta.Micros(age.Microseconds()) + 1, err
	}
	return 0, nil
}

// mostWoken is how many sleeping shards are woken in one round for their retention.
const mostWoken = 100

// wakeExpired wakes shards with records that go by now. Whoever is first does it; the
// others find them led.
func (b *Broker) wakeExpired(ctx context.Context) error {
	now, suspended := b.verifiedTime()
	if suspended != nil {
		return nil
	}
	due, err := b.opts.Catalog.Expired(ctx, now, mostWoken)
	for _, id := range due {
		if _, err := b.Lead(ctx, id); err != nil && !elsewhere(err) && !errors.Is(err, meta.ErrNotFound) && ctx.Err() == nil {
			b.opts.Logger.Warn("a sleeping shard was not woken for its retention; trying again", "shard", id.String(), "error", err)
		}
	}
	return err
}

// Apply has new settings of a stream take effect: where it keeps less than before, sleeping
// shards are woken for it. What can't be woken now is seen to when it is used.
func (b *Broker) Apply(ctx context.Context, st Stream) {
	if retention(st.Effective) == (tiering.Retention{}) {
		return
	}
	if st.Effective.RetentionAge > 0 {
		b.wallClock.aging.note(st.Name)
	}
	rows, err := b.opts.Catalog.Shards(ctx, st.StreamRow)
	for _, row := range rows {
		if row.State == catalog.ShardHibernating && err == nil {
			_, err = b.Lead(ctx, row.ID)
		}
	}
	if err != nil && !elsewhere(err) {
		b.opts.Logger.Warn("a sleeping stream was not woken for its new retention", "stream", st.Name.String(), "error", err)
	}
}

// futureStamps notes that archived records carry append times that lie in the future, because
// they or records before them were appended under a wrong clock. They expire by the time at
// which that was noticed, since they cannot be younger.
type futureStamps struct {
	below  meta.Offset
	seenAt moment // monotonic, because it may be this clock that is behind
}

// expiredByObservation returns the offset below which records are older than age whatever
// their append times say, or 0.
func (s *shard) expiredByObservation(m *tiering.Manifest, age time.Duration, now meta.Micros) (below meta.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.tier.future; f != nil && f.seenAt.age(s.b.moment()) > age {
		below, s.tier.future = f.below, nil
	}
	n := len(m.Segments)
	if s.tier.future == nil && n > 0 && m.NextOffset > below && m.Segments[n-1].LastTime > now+meta.Micros(clockTolerance.Microseconds()) {
		s.tier.future = &futureStamps{below: m.NextOffset, seenAt: s.b.moment()}
	}
	return below
}
