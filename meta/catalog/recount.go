package catalog

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// This file counts the rows of large namespaces in the background, and corrects the counts that enforce their limits.
//
// A stored count is never below the number of rows. If it was too high by some number at one revision, it is too high
// by at least that number later, so a recount can subtract it while streams are created. Two rules keep the same
// excess from being subtracted twice:
//
//   - A correction compares the quota's row as it was before the recount, and writes it again.
//   - A request corrects only a count of at most inlineRows, and only a correction lowers a count to that value.
//
// Some rows do not raise a count, such as the internal streams of transactions. A recount adds those.

const (
	// restFactor times the duration of a scan passes before it is repeated without a special reason.
	restFactor = 300
	// shortRestFactor replaces it for a refusal that rests on a count which may have missed deletes.
	shortRestFactor = 10
	recountTimeout  = 30 * time.Minute
	// releaseDistance is how close to its limit a count must be for a delete to lower it.
	releaseDistance = kvstore.MaxOps
)

// recount is what a process knows about the rows of a large namespace.
type recount struct {
	running   bool
	known     bool // A recount has succeeded, and usage is its result.
	usage     Usage
	corrected bool      // The last recount has left the stored counts right.
	retryAt   time.Time // No recount begins earlier.
	restedAt  time.Time // The end of the short rest.
	staleAt   time.Time
}

func (r recount) stale() bool { return !time.Now().Before(r.staleAt) }

// outgrown reports whether so many rows were created since the last recount that another adds little to their cost.
func (r recount) outgrown(l countedLimit, count uint64) bool {
	last := l.of(r.usage)
	return r.corrected && count > last+last/8
}

// recounts has an entry for each namespace that was found to be large.
type recounts struct {
	mu          sync.Mutex
	byNamespace map[string]recount
	// distant has the keys of the counts that were seen far below their limits since their last recount began. Deletes
	// may have left those counts too high.
	distant map[string]bool
}

// noteCount takes a large count that a creation has read.
func (s *recounts) noteCount(key string, count, limit uint64) {
	// Deletes stop lowering a count at releaseDistance. Half of that also tells the brokers that create streams later.
	if count+releaseDistance/2 > limit {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.distant == nil {
		s.distant = map[string]bool{}
	}
	s.distant[key] = true
}

func (s *recounts) get(namespace string) recount {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byNamespace[namespace]
}

// startRecount begins a recount if due says so and none is running. It returns the state after that. It calls due with
// the lock of the recounts held.
func (x rowCounts) startRecount(namespace string, due func(recount) bool) recount {
	s := &x.c.creations.recounts
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byNamespace[namespace]
	if r.running || time.Now().Before(r.retryAt) || !due(r) {
		return r
	}
	if s.byNamespace == nil {
		s.byNamespace = map[string]recount{}
	}
	r.running = true
	s.byNamespace[namespace] = r
	for _, l := range countedLimits() {
		delete(s.distant, l.counterDir+namespace)
	}
	go func() { // The result is for later requests. Closing the store ends it.
		next := x.runRecount(namespace, r)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.byNamespace[namespace] = next
	}()
	return r
}

// runRecount returns the state that follows last. A failure is seen by the requests that need the result, which are
// throttled and start the next attempt.
func (x rowCounts) runRecount(namespace string, last recount) recount {
	ctx, cancel := context.WithTimeout(context.Background(), recountTimeout)
	defer cancel()
	began := time.Now()
	counted, err := x.countWithCounts(ctx, namespace)
	took := time.Since(began)
	next := recount{known: last.known, usage: last.usage, retryAt: time.Now().Add(max(time.Second, took))}
	if err != nil {
		return next
	}
	next.known = true
	next.usage = counted.usage
	next.restedAt = time.Now().Add(shortRestFactor * took)
	next.staleAt = time.Now().Add(max(time.Minute, restFactor*took))
	if x.correct(ctx, counted) == nil {
		next.corrected = true
		next.retryAt = time.Time{}
	}
	return next
}

// countedRows is the usage of a namespace, with its quota and its stored counts from before the rows were read.
type countedRows struct {
	namespace string
	usage     Usage
	quota     kvstore.KeyValue
	counts    map[string]kvstore.KeyValue // By folder.
	// subtractable says that all of this is of one revision.
	subtractable bool
}

func (x rowCounts) countWithCounts(ctx context.Context, namespace string) (r countedRows, err error) {
	r = countedRows{namespace: namespace, counts: map[string]kvstore.KeyValue{}, subtractable: true}
	var at meta.Revision
	if r.quota, _, at, err = x.c.kv.Get(ctx, quotaKey(namespace)); err != nil {
		return r, err
	}
	for _, l := range countedLimits() {
		kv, found, _, err := x.c.kv.Get(ctx, l.counterDir+namespace)
		if err != nil {
			return r, err
		}
		if kv.Mod > at {
			kv, found, err = x.rowAt(ctx, kv.Key, at)
		}
		if err != nil {
			return r, err
		}
		if found {
			r.counts[l.counterDir] = kv
		}
	}
	r.usage, err = rowCounter{kv: x.c.kv, at: at}.countAll(ctx, namespace)
	if errors.Is(err, kvstore.ErrCompacted) { // A full catalog keeps no history.
		r.subtractable = false
		r.usage, err = rowCounter{kv: x.c.kv}.countAll(ctx, namespace)
	}
	return r, err
}

func (x rowCounts) rowAt(ctx context.Context, key string, at meta.Revision) (kv kvstore.KeyValue, found bool, _ error) {
	page, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: key, Limit: 1, Revision: at})
	if err != nil {
		return kv, false, err
	}
	if len(page.Items) == 0 || page.Items[0].Key != key {
		return kv, false, nil
	}
	return page.Items[0], true, nil
}

// errRecountOutdated says that a recount cannot be applied to the counts as they are now.
var errRecountOutdated = errors.New("the quota or its counts changed during the recount")

// correct stores the result of a recount for each limit that is set.
func (x rowCounts) correct(ctx context.Context, r countedRows) error {
	return x.c.apply(ctx, "correct the counts of namespace "+r.namespace, func() (t kvstore.Transaction, _ error) {
		kv, found, _, err := x.c.kv.Get(ctx, quotaKey(r.namespace))
		if err != nil {
			return t, err
		}
		if kv.Mod != r.quota.Mod {
			return t, errRecountOutdated
		}
		if !found {
			return t, nil
		}
		row, err := decodeQuota(kv)
		if err != nil {
			return t, err
		}
		for _, l := range countedLimits() {
			if l.in(row.Quota) == 0 {
				continue
			}
			if err := x.addCorrection(ctx, &t, l, r); err != nil {
				return kvstore.Transaction{}, err
			}
		}
		if len(t.Then) > 0 {
			t.If = append(t.If, kvstore.Unchanged(kv.Key, kv.Mod, kv.Value)...)
			t.Then = append(t.Then, kvstore.Op{Key: kv.Key, Value: kv.Value})
		}
		return t, nil
	})
}

func (x rowCounts) addCorrection(ctx context.Context, t *kvstore.Transaction, l countedLimit, r countedRows) error {
	key, before, rows := l.counterDir+r.namespace, r.counts[l.counterDir], l.of(r.usage)
	now, found, _, err := x.c.kv.Get(ctx, key)
	if err != nil {
		return err
	}
	was, count := uint64(0), uint64(0)
	if before.Mod != 0 {
		if was, err = decodeNumber(before); err != nil {
			return err
		}
	}
	if found {
		if count, err = decodeNumber(now); err != nil {
			return err
		}
	}
	switch {
	case found && max(count, rows) <= inlineRows: // Requests correct it.
		return nil
	case now.Mod == before.Mod:
	case !r.subtractable:
		return errRecountOutdated
	case now.Created != before.Created || now.Mod < before.Mod || was <= inlineRows || count+rows < was:
		return errRecountOutdated
	}
	if !found || rows != was {
		t.If = append(t.If, kvstore.Unchanged(key, now.Mod, now.Value)...)
		t.Then = append(t.Then, kvstore.Op{Key: key, Value: encodeNumber(count + rows - was)})
	}
	return nil
}

// errCounting is the answer to a request that needs the result of a recount.
func errCounting(namespace string) error {
	return &meta.Throttled{RetryAfter: time.Second, Why: "the streams of namespace " + namespace + " are being counted"}
}

// recountEarly corrects a large count before it reaches its limit, so that no creation has to wait for that.
func (x rowCounts) recountEarly(namespace string, l countedLimit, count, limit uint64) {
	x.startRecount(namespace, func(r recount) bool {
		free := limit - min(limit, l.of(r.usage))
		return limit-count <= free/4 && (r.stale() || r.outgrown(l, count))
	})
}

// confirm returns nil if a large count is recent enough to refuse a creation.
func (x rowCounts) confirm(namespace string, l countedLimit, count uint64) error {
	r := x.startRecount(namespace, func(r recount) bool {
		if !r.corrected || r.stale() || r.outgrown(l, count) {
			return true
		}
		return x.c.creations.recounts.distant[l.counterDir+namespace] && !time.Now().Before(r.restedAt)
	})
	if r.running || !r.corrected {
		return errCounting(namespace)
	}
	return nil
}

// release returns the part of a delete that lowers the large counts that are close to their limits, so that the
// freed place can be used before the next recount. It is always safe to leave that part out.
func (x rowCounts) release(ctx context.Context, row StreamRow) (t kvstore.Transaction, _ error) {
	if row.Name.Internal() {
		return t, nil
	}
	q, _, err := x.c.Quotas().read(ctx, row.Name.Namespace)
	if errors.Is(err, meta.ErrCorrupt) { // No quota refuses a delete.
		return t, nil
	}
	if err != nil {
		return t, err
	}
	for _, l := range countedLimits() {
		limit, freed := l.in(q), l.of(Usage{Streams: 1, Shards: uint64(row.Shards)})
		if limit <= inlineRows || freed == 0 {
			continue
		}
		kv, _, _, err := x.c.kv.Get(ctx, l.counterDir+row.Name.Namespace)
		if err != nil {
			return t, err
		}
		count, err := decodeNumber(kv)
		if err != nil { // It is absent or damaged.
			continue
		}
		if count+releaseDistance > limit && count > inlineRows+freed {
			t.If = append(t.If, kvstore.Unchanged(kv.Key, kv.Mod, kv.Value)...)
			t.Then = append(t.Then, kvstore.Op{Key: kv.Key, Value: encodeNumber(count - freed)})
		}
	}
	return t, nil
}
