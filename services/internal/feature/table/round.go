package table

import (
	"bytes"
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// round decides writes one after the other, each on the index as the earlier ones would leave it.
// It changes nothing before [round.finish], so a round that was overtaken is simply discarded.
type round struct {
	l      *leader
	config *Config
	now    instant
	wall   int64 // The create time of the records.
	first  meta.Offset
	// dated is the time of the writes in milliseconds, if their append time will be in the future.
	dated int64

	records  batch.Builder
	keys     map[string]pending
	answers  map[requestID]answer
	growth   int64 // The change in the cost of the index's keys.
	outcomes []outcome

	expired, repeated int
	scratch           []byte
}

// pending is the state of a key that the round has written.
type pending struct {
	location
	value    []byte // Nil if the key is deleted.
	replaced *meta.Offset
}

type outcome struct {
	result *Result
	answer answer
	id     *requestID // Set for a new refusal that is to be remembered.
}

// newRound starts a round at the end of the index. The caller has the turn until it has decided
// all writes.
func newRound(l *leader) *round {
	r := &round{
		l: l, config: l.config.Load(), now: l.service.now(), wall: l.service.opts.Now().UnixMilli(), first: l.next,
		keys: map[string]pending{}, answers: map[requestID]answer{},
	}
	// Append times never go back, so they stay wrong after a clock that was ahead is corrected.
	now, verified := l.service.opts.Host.EarliestTime()
	if verified && l.shard.Ends().LastTime > now+meta.Micros(clockTolerance.Microseconds()) {
		r.dated = int64(now)/1000 + 1
	}
	return r
}

// decide decides one write. An error fails the whole round.
func (r *round) decide(ctx context.Context, op *Op, result *Result) error {
	o := outcome{result: result}
	var req *request
	if op.RequestID != "" {
		req = new(requestOf(op))
		var known bool
		if o.answer, known = r.recall(op, req); known {
			r.outcomes = append(r.outcomes, o)
			return nil
		}
	}
	if o.answer.refusal = cmp.Or(r.checkHidden(op), r.checkQuota(op)); o.answer.refusal != nil { // It is not remembered, because a retry may succeed.
		r.outcomes = append(r.outcomes, o)
		return nil
	}
	var err error
	if o.answer, err = r.perform(ctx, op, req); err != nil {
		return err
	}
	if req != nil {
		o.answer.content, o.answer.sequence, o.answer.forget = req.content, req.sequence, r.now+instant(requestLifetime)
		r.answers[req.id] = o.answer
		if o.answer.refusal != nil {
			o.id = &req.id
		}
	}
	r.outcomes = append(r.outcomes, o)
	return nil
}

// checkHidden refuses a write whose result depends on whether a hidden key has really expired.
func (r *round) checkHidden(op *Op) error {
	if len(r.l.expires) == 0 || op.Kind != Add && !op.IfAbsent && op.IfVersion == nil {
		return nil
	}
	_, written := r.keys[string(op.Key)]
	if at, ok := r.l.index.get(op.Key); written || !ok || at.expired(r.now) || !r.l.hidden(at.offset) {
		return nil
	}
	return meta.Errorf(meta.ErrUnavailable, "key %s may have expired, but the broker's clock is in doubt: wait for its TTL, or run `varve clock confirm`", quote(op.Key))
}

// checkQuota applies [Op.OverQuota]. A delete with a version fails by itself if the key is absent.
func (r *round) checkQuota(op *Op) error {
	if op.OverQuota == nil || op.IfVersion != nil {
		return nil
	}
	_, present := r.l.index.get(op.Key)
	if p, written := r.keys[string(op.Key)]; written {
		present = p.value != nil
	}
	if present {
		return nil
	}
	return op.OverQuota
}

// recall returns the answer to a request that is not to be performed.
func (r *round) recall(op *Op, req *request) (answer, bool) {
	old, known := r.answers[req.id]
	if !known {
		old, known = r.l.answers.find(req.id, r.now)
	}
	switch {
	case !known:
		if !r.l.admitsRequest() {
			return answer{refusal: &meta.Throttled{RetryAfter: pruneInterval, Why: "the shard remembers too many request ids"}}, true
		}
		return answer{}, false
	case req.sequence > old.sequence:
		return answer{}, false
	case req.sequence < old.sequence:
		refusal := meta.Invalidf("request id %.100q has reached sequence %d, so the answer to sequence %d is forgotten", op.RequestID, old.sequence, req.sequence)
		return answer{refusal: refusal}, true
	case req.content != old.content:
		return answer{refusal: meta.Invalidf("request id %.100q was used for a different write: use a new id", op.RequestID)}, true
	}
	r.repeated++
	return old, true
}

// lookup returns the state of a key. A key that has expired is deleted first.
func (r *round) lookup(key []byte) (_ pending, present bool, err error) {
	p, written := r.keys[string(key)]
	if written {
		return p, p.value != nil, nil
	}
	if p.location, present = r.l.index.get(key); !present {
		return pending{}, false, nil
	}
	p.replaced = new(p.offset)
	if !p.expired(r.now) {
		return p, true, nil
	}
	r.expired++
	r.growth -= keyCost(key)
	p, err = r.add(key, p, nil, 0, nil)
	return p, false, err
}

// perform checks a write's conditions and adds its record.
func (r *round) perform(ctx context.Context, op *Op, req *request) (a answer, err error) {
	old, present, err := r.lookup(op.Key)
	if err != nil || op.Kind == expire {
		return a, err
	}
	if a.refusal = r.check(op, old.offset, present); a.refusal != nil {
		return a, nil
	}
	var value []byte
	ttl := op.TTL
	switch op.Kind {
	case Put:
		value = append([]byte{}, op.Value...)
		if op.KeepTTL && present {
			ttl = old.remaining(r.now)
		}
	case Add:
		if a.sum = op.Delta; present {
			if a, err = r.sum(ctx, op, old); err != nil || a.refusal != nil {
				return a, err
			}
			if ttl == 0 {
				ttl = old.remaining(r.now)
			}
		}
		value = strconv.AppendInt(nil, a.sum, 10)
	}
	if present && value == nil {
		r.growth -= keyCost(op.Key)
	} else if !present && value != nil {
		r.growth += keyCost(op.Key)
	}
	written, err := r.add(op.Key, old, value, ttl, req)
	a.offset = written.offset
	return a, err
}

// check returns the reason to refuse a write on a key with the given state, or nil.
func (r *round) check(op *Op, offset meta.Offset, present bool) error {
	c, growth := r.config, r.growth+keyCost(op.Key)
	switch {
	case op.IfAbsent && present:
		return meta.Errorf(ErrKeyExists, "key %s exists already, with version %s", quote(op.Key), r.l.version(offset))
	case op.IfVersion != nil && !present:
		return meta.Errorf(ErrVersionMismatch, "key %s does not exist, so it does not have version %s", quote(op.Key), *op.IfVersion)
	case op.IfVersion != nil && *op.IfVersion != r.l.version(offset):
		return meta.Errorf(ErrVersionMismatch, "key %s has version %s, not %s: read it again", quote(op.Key), r.l.version(offset), *op.IfVersion)
	case present || op.Kind == Delete:
		return nil
	case r.l.index.bytes+growth > c.IndexBytes:
		return meta.Errorf(ErrFull, "table %s is full: the keys of shard %d have reached the limit of %s; delete keys, or raise the limit with `varve stream update --index-bytes`",
			c.ID.Stream, c.ID.Shard, unit.Size(uint64(c.IndexBytes)))
	case !r.l.service.keyPool.Admits(r.l.namespace, growth):
		return meta.Errorf(ErrFull, "table %s is full: the keys of its namespace have used their part of the %s that its leader has for tables; delete keys, give the broker more memory, or add brokers",
			c.ID.Stream, unit.Size(uint64(r.l.service.opts.Memory)))
	}
	return nil
}

// maxCounterLen is the length of the smallest counter in decimal.
const maxCounterLen = len("-9223372036854775808")

// parseCounter parses a decimal integer with an optional minus sign.
func parseCounter(value []byte) (int64, bool) {
	if len(value) > maxCounterLen {
		return 0, false
	}
	digits, negative := bytes.CutPrefix(value, []byte("-"))
	n, ok := parseDecimal(digits)
	if negative {
		return -int64(n), ok && n <= 1<<63
	}
	return int64(n), ok && n < 1<<63
}

// sum adds to the value of a key that is present.
func (r *round) sum(ctx context.Context, op *Op, old pending) (answer, error) {
	if old.value == nil && old.size <= maxCounterLen {
		entries := []Entry{{offset: old.offset}}
		if err := r.l.load(ctx, entries); err != nil {
			return answer{}, err
		}
		old.value = entries[0].Value
	}
	n, ok := parseCounter(old.value)
	if !ok {
		return answer{refusal: meta.Errorf(ErrNotCounter, "key %s is not a counter: its value is not a decimal 64-bit integer", quote(op.Key))}, nil
	}
	if (n+op.Delta > n) != (op.Delta > 0) {
		return answer{refusal: meta.Errorf(ErrOverflow, "counter %s is %d: adding %d would overflow a 64-bit integer", quote(op.Key), n, op.Delta)}, nil
	}
	return answer{sum: n + op.Delta}, nil
}

// add adds a record and returns the key's new state. A nil value deletes the key.
func (r *round) add(key []byte, old pending, value []byte, ttl time.Duration, req *request) (pending, error) {
	p := pending{location{offset: r.first + meta.Offset(r.records.Count()), size: len(value)}, value, old.replaced}
	headers, text := make([]batch.Header, 0, 2), r.scratch[:0]
	if req != nil {
		text = req.appendHeader(text)
		headers = append(headers, batch.Header{Key: meta.RequestHeader, Value: text})
	}
	if ttl > 0 {
		p.deadline = r.now + instant(ttl)
		at := len(text)
		text = strconv.AppendInt(text, (ttl + time.Millisecond - 1).Milliseconds(), 10)
		headers = append(headers, batch.Header{Key: ttlHeader, Value: text[at:]})
	}
	if r.dated != 0 && len(headers) > 0 {
		at := len(text)
		text = strconv.AppendInt(text, r.dated, 10)
		headers = append(headers, batch.Header{Key: timeHeader, Value: text[at:]})
	}
	r.scratch, r.keys[string(key)] = text, p
	return p, r.records.Add(&batch.Record{Key: key, Value: value, Headers: headers, Time: r.wall})
}

func (r *round) seal() ([]byte, error) {
	return r.l.service.codec.Seal(&r.records, batch.None, batch.NoProducer())
}

// finish applies the round's batch, which is committed, and sets the results.
func (r *round) finish(data []byte, appended meta.Micros) {
	l, s := r.l, r.l.service
	l.turn <- struct{}{}
	l.mu.Lock()
	if l.built {
		if data != nil && l.next == r.first { // Otherwise a reader has applied it from the log.
			_ = l.apply(data, appended) // The next operation meets the same error.
		}
		for _, o := range r.outcomes {
			if o.id != nil {
				l.answers.remember(*o.id, o.answer, r.now)
			}
		}
		for key, p := range r.keys {
			// The header has only whole milliseconds. A counter that took its deadline from there
			// at every add would drift.
			if p.deadline != 0 {
				if n, ok := l.index.find([]byte(key)); ok && l.index.items[n].offset == p.offset {
					l.index.setDeadline(n, p.deadline)
				}
			}
			if p.replaced != nil {
				s.cache.forget(valueID{l.number, *p.replaced})
			}
			if p.value != nil {
				s.cache.put(valueID{l.number, p.offset}, p.value)
			}
		}
		l.changed()
	}
	l.mu.Unlock()
	l.endTurn()
	for _, o := range r.outcomes {
		if o.result.Err = o.answer.refusal; o.result.Err == nil {
			o.result.Version, o.result.Sum = l.version(o.answer.offset), o.answer.sum
		}
	}
	s.metrics.expired.Add(float64(r.expired))
	s.metrics.retries.Add(float64(r.repeated))
}
