package table

import (
	"math"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	ttlHeader  = "varve-ttl"
	timeHeader = "varve-time"
	// applyGroup is the number of records whose slots in the index are loaded together.
	applyGroup = 32
	// overflowPause is how long a shard whose keys do not fit is refused without another attempt.
	overflowPause = 30 * time.Second
)

// age returns how long ago, at least, a record was appended.
func (l *leader) age(appended meta.Micros) (_ instant, verified bool) {
	now, verified := l.service.opts.Host.EarliestTime()
	return instant(min(max(now-appended, 0), meta.Micros(maxTTL.Microseconds()))) * instant(time.Microsecond), verified
}

// ageOf returns the age of a record whose batch has the given age. The record is older if its
// append time was in the future when it was written.
func (l *leader) ageOf(r *batch.View, batchAge instant) instant {
	ms, ok := parseDecimal(r.Header(timeHeader))
	if !ok || ms > math.MaxInt64/1000 {
		return batchAge
	}
	age, _ := l.age(meta.Micros(ms * 1000))
	return max(age, batchAge)
}

// deadlineOf returns when a record whose batch has the given age expires, or 0 if it does not.
func (l *leader) deadlineOf(r *batch.View, now, batchAge instant) instant {
	ms, ok := parseDecimal(r.Header(ttlHeader))
	if !ok || ms == 0 || ms > uint64(maxTTL.Milliseconds()) {
		return 0
	}
	return max(now+instant(ms)*instant(time.Millisecond)-l.ageOf(r, batchAge), 1)
}

// apply applies the records of a committed batch from l.next on. The caller has the turn and
// holds l.mu.
func (l *leader) apply(data []byte, appended meta.Micros) error {
	a := applier{leader: l, shard: l.config.Load(), now: l.service.now(), appended: appended}
	a.batchAge, a.verified = l.age(appended)
	err := l.service.opts.Views(data, func(r *batch.View) bool {
		if meta.Offset(r.Offset) >= l.next {
			a.group[a.grouped] = *r
			if a.grouped++; a.grouped == len(a.group) {
				a.flush()
			}
		}
		return true
	})
	a.flush()
	l.changed()
	if err != nil {
		return meta.Errorf(meta.ErrCorrupt, "shard %s: the batch at offset %d: %v", a.shard.ID, l.next, err)
	}
	return l.checkOverflow(a.shard, a.now)
}

// applier applies the records of one batch, a group at a time.
type applier struct {
	*leader
	shard         *Config
	now, batchAge instant
	verified      bool
	appended      meta.Micros

	group   [applyGroup]batch.View
	grouped int
}

func (a *applier) flush() {
	records := a.group[:a.grouped]
	a.index.prefetch(records)
	for i := range records {
		a.record(&records[i])
	}
	a.grouped = 0
}

func (a *applier) record(r *batch.View) {
	offset := meta.Offset(r.Offset)
	a.next = offset + 1
	if len(a.expires) > 0 {
		if old, ok := a.index.get(r.Key); ok {
			delete(a.expires, old.offset)
		}
	}
	switch {
	case !a.shard.holds(r.Key):
		a.service.metrics.ignored.Inc()
		if len(r.Key) > 0 && len(r.Key) <= MaxKey {
			a.afterMisplaced = offset + 1
		}
		return
	case r.Value == nil:
		a.index.delete(r.Key)
	default:
		deadline := a.deadlineOf(r, a.now, a.batchAge)
		if deadline > a.now && !a.verified {
			a.doubt(r)
		}
		a.index.put(r.Key, location{offset, len(r.Value), deadline})
	}
	if a.batchAge >= instant(requestLifetime) {
		return
	}
	if header := r.Header(meta.RequestHeader); header != nil {
		age := a.ageOf(r, a.batchAge)
		if req, ok := parseRequest(header); ok && age < instant(requestLifetime) {
			sum, _ := parseCounter(r.Value) // Only the answer to an add uses it.
			forget := a.now + instant(requestLifetime) - age
			a.answers.remember(req.id, answer{content: req.content, sequence: req.sequence, offset: offset, sum: sum, forget: forget}, a.now)
		}
	}
}

// doubt notes a record whose deadline may be too late.
func (a *applier) doubt(r *batch.View) {
	a.doubted = true
	if a.built {
		return
	}
	if a.expires == nil {
		a.expires = map[meta.Offset]meta.Micros{}
	}
	ms, _ := parseDecimal(r.Header(ttlHeader)) // The record has a deadline.
	a.expires[meta.Offset(r.Offset)] = a.appended + meta.Micros(ms*1000)
}

// hidden reports whether a record has probably expired, although the clock cannot prove it. Its key
// is then not returned, but is not deleted.
func (l *leader) hidden(offset meta.Offset) bool {
	at, doubted := l.expires[offset]
	return doubted && at <= l.service.opts.Host.LikelyTime()
}

// checkOverflow gives up an index that plain appends have grown to twice a limit.
func (l *leader) checkOverflow(c *Config, now instant) error {
	const margin = 1 << 20
	var err error
	switch {
	case l.index.bytes > 2*c.IndexBytes+margin:
		err = meta.Errorf(ErrFull, "shard %d of table %s has more keys than fit in twice its index of %s: raise the limit with `varve stream update --index-bytes`, or trim the stream",
			c.ID.Shard, c.ID.Stream, unit.Size(uint64(c.IndexBytes)))
	case l.index.bytes > margin && l.service.keyPool.Overflows(l.namespace):
		err = meta.Errorf(ErrFull, "the keys of shard %d of table %s do not fit in the memory of its leader: give the broker more memory, or add brokers", c.ID.Shard, c.ID.Stream)
	case len(l.answers.byID) >= 2*minRequests && l.service.requestPool.Overflows(l.namespace):
		err = meta.Errorf(ErrFull, "the request ids of the last minutes in shard %d of table %s do not fit in the memory of its leader: wait, and append no records with the header %s",
			c.ID.Shard, c.ID.Stream, meta.RequestHeader)
	default:
		return nil
	}
	l.overflow = overflow{err, now + instant(overflowPause), c.IndexBytes, l.start}
	l.reset(l.start)
	return err
}
