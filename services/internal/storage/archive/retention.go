package archive

import (
	"cmp"
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/clock"
	"github.com/varve-io/varve/tiering"
)

// Retention removes whole segments and slices, oldest first:
//
//	a new manifest, a new leader, or the timer of the oldest segment
//	  -> find the segments beyond the stream's retention -> append a trim, as far as nothing holds them (hold.go)
//	  -> the next manifest omits them -> they are deleted once no reader needs them
//
// A hibernating shard has its timer in the catalog, and is woken when that runs out.

const (
	// maxExpiryWait bounds a retention timer, and so the time for which the timers keep a shard
	// in memory after it has ended.
	maxExpiryWait = time.Hour
	// trimBytes is the space that a trim needs in the log.
	trimBytes = 64
	// AtOnce is the time of expiry of a hibernating shard whose retention has changed.
	AtOnce meta.Micros = 1
)

func retentionOf(c catalog.StreamConfig) tiering.Retention {
	return tiering.Retention{Age: c.RetentionAge, Bytes: uint64(c.RetentionBytes), Records: uint64(c.RetentionRecords)}
}

// sameLimits reports whether two settings have the same retention, and measure it alike.
func sameLimits(a, b catalog.StreamConfig) bool {
	return retentionOf(a) == retentionOf(b) && a.KafkaRules == b.KafkaRules
}

func retains(c catalog.StreamConfig) bool { return retentionOf(c) != tiering.Retention{} }

// RemovesRecords reports whether a stream's shards have work that becomes due with time alone.
func RemovesRecords(c catalog.StreamConfig) bool { return retains(c) || rewrites(c) }

// ExpireAll makes every shard that has a retention timer due now.
func (a *Archiver) ExpireAll() { a.expireUntil(a.clock.now() + moment(maxExpiryWait)) }

func (a *Archiver) expireUntil(until moment) {
	for e, ok := a.timers.takeExpiry(until); ok; e, ok = a.timers.takeExpiry(until) {
		e.t.expiryFired(e.at)
	}
}

// Expire makes a shard that is led here and has a retention due for a round. It does not call the shard.
func (t *Tracker) Expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked()
}

func (t *Tracker) expiryFired(at moment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.expires == at {
		t.expireLocked()
	}
}

func (t *Tracker) expireLocked() {
	if t.expires = 0; t.has(flagServing) && t.has(flagRetains) {
		t.set(flagExpire, true)
		t.enlistLocked()
		t.a.Wake()
	}
}

// expireAfter sets the retention timer, unless it is set to an earlier time.
func (t *Tracker) expireAfter(wait time.Duration) {
	at := t.a.clock.now() + moment(min(wait, maxExpiryWait))
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.expires == 0 || at < t.expires {
		t.expires = at
		t.a.timers.addExpiry(t, at)
	}
}

// applyRetention runs trimExpired. A failure is counted and retried later. It does not fail the
// round, because new records can be archived whether or not old ones expire.
func (r *round) applyRetention(ctx context.Context) {
	err := r.trimExpired(ctx)
	if s := r.t.snapshot(); err == nil || ctx.Err() != nil || !s.has(flagServing) {
		return
	}
	if suggestsLoss(err) {
		err = cmp.Or(r.t.confirmLoss(ctx, 0), err)
	}
	r.a.metrics.failures.Inc()
	r.a.opts.Logger.Warn("retention was not applied; trying again", "shard", r.id.String(), "error", err, "again in", maxRetryDelay)
	r.t.expireAfter(maxRetryDelay)
}

// trimExpired trims the records beyond the stream's retention and sets the next timer.
func (r *round) trimExpired(ctx context.Context) error {
	r.hold = Held{}
	r.t.setFlags(flagExpire, false) // Settings that change after this set the flag again.
	st := r.shard.Status()
	if !retains(st.Config) || r.awaitsSources() {
		return nil
	}
	keep, start := retentionOf(st.Config), st.Visible.Start
	if keep.Age > 0 {
		r.a.opts.Clock.NoteAging(r.id.Stream)
	}
	m, err := r.t.Manifest(ctx)
	if err != nil || m == nil {
		return err
	}
	ages, suspended := r.a.opts.Clock.Ages()
	now := ages.Now
	if suspended != nil && keep.Age > 0 {
		keep.Age = 0
		r.t.expireAfter(maxExpiryWait) // ExpireAll ends the wait when the clock is verified.
	}
	to, err := r.retained(ctx, m, &st.Config, keep, start, now-uncounted(ages, &st.Config))
	if err != nil {
		return err
	}
	if keep.Age > 0 && !st.Config.KafkaRules {
		last, err := r.lastAppend(ctx, m)
		if err != nil {
			return err
		}
		to = max(to, r.t.expiredByObservation(m.NextOffset, last, keep.Age, now))
	}
	before := start
	if to > start {
		if r.suspended(ctx) || !r.confirmSettings(ctx) || !sameLimits(r.shard.Status().Config, st.Config) {
			return nil // Each has arranged another round.
		}
		if start, err = r.trimUnheld(ctx, m, start, to); err != nil {
			return err
		}
	}
	if suspended == nil || st.Config.RetentionAge == 0 {
		r.noteHold(ctx, st.Config, start > before)
	}
	if r.isHeld() {
		r.t.expireAfter(holdRecheck)
		return nil
	}
	next, err := r.nextExpiry(ctx, m, start)
	if err == nil && next > 0 && keep.Age > 0 {
		wait := min(next-now, meta.Micros(keep.Age.Microseconds())+1)
		r.t.expireAfter(max(time.Duration(wait)*time.Microsecond, time.Second))
	}
	return err
}

// nextExpiry returns when the oldest segment or slice with records from an offset on expires, or 0 for never.
func (r *round) nextExpiry(ctx context.Context, m *tiering.Manifest, from meta.Offset) (meta.Micros, error) {
	if r.isHeld() {
		return r.heldWakeTime(), nil
	}
	st, now := r.shard.Status(), meta.MicrosOf(r.a.opts.Now())
	if st.Config.RetentionAge == 0 {
		return 0, nil
	}
	for ref, err := range r.a.opts.Store.Runs(ctx, m, from) {
		if err != nil {
			return 0, err
		}
		expiry, err := r.expiryOf(ctx, m, &st.Config, &ref, now)
		return r.postponed(expiry, now, &st.Config), err
	}
	return 0, nil
}

// uncounted returns how much of the wall clock's time does not count toward a retention by age.
func uncounted(ages clock.Ages, c *catalog.StreamConfig) meta.Micros {
	age := c.RetentionAge
	if c.KafkaRules { // The timestamps are from the clocks of producers.
		age = clock.Forever
	}
	return meta.Micros(ages.Uncounted(age).Microseconds())
}

// postponed returns when to look again at records that have expired only by time that does not count.
func (r *round) postponed(expiry, now meta.Micros, c *catalog.StreamConfig) meta.Micros {
	ages, _ := r.a.opts.Clock.Ages() // After an error, all time counts.
	late := uncounted(ages, c)
	if late == 0 || expiry > now {
		return expiry
	}
	return min(expiry+late, now+meta.Micros(min(c.RetentionAge, maxExpiryWait).Microseconds()))
}

// lastAppend returns the append time of the newest archived record, or 0 if all are trimmed.
func (r *round) lastAppend(ctx context.Context, m *tiering.Manifest) (meta.Micros, error) {
	if m.NextOffset == m.StartOffset {
		return 0, nil
	}
	for ref, err := range r.a.opts.Store.Runs(ctx, m, m.NextOffset-1) {
		return ref.LastTime, err
	}
	return 0, nil
}

// futureStamps notes that archived records carry append times that lie in the future, because
// they or records before them were appended under a wrong clock. They expire by the time at
// which that was noticed, since they cannot be younger.
type futureStamps struct {
	below  meta.Offset
	seenAt moment // monotonic, because it may be this clock that is behind
}

// expiredByObservation returns the offset below which records are older than age whatever
// their append times say, or 0. The archive ends at offset next, with a record appended at last.
func (t *Tracker) expiredByObservation(next meta.Offset, last meta.Micros, age time.Duration, now meta.Micros) (below meta.Offset) {
	t.mu.Lock()
	defer t.mu.Unlock()
	known, ok := t.a.future.Load(t)
	if f, _ := known.(futureStamps); ok && f.seenAt.age(t.a.clock.now()) > age {
		below, ok = f.below, false
		t.a.future.Delete(t)
	}
	if !ok && !t.has(flagEnded) && next > below && last > now+meta.Micros(clock.Tolerance.Microseconds()) {
		t.a.future.Store(t, futureStamps{below: next, seenAt: t.a.clock.now()})
	}
	return below
}
