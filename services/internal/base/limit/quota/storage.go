package quota

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	// measureWait is the longest time that an append waits for a measurement.
	measureWait = 10 * time.Second
	// measureTimeout bounds one measurement.
	measureTimeout = 5 * time.Minute
)

// Measurement is the size of a namespace in the whole cluster.
type Measurement struct {
	Counted bool // Streams and Rows are set.
	Streams uint64
	Rows    catalog.Usage // It is measured only for a namespace with a limit on shards, queues or names.

	Bytes      uint64 // A shard that could not be measured counts with its last known size.
	Unmeasured uint64 // The number of such shards.
	Partial    bool   // Bytes lacks the streams that a scan has yet to reach. The next measurement continues it.
}

// storage is what a tenant knows of its stored bytes. The tenant's mutex guards it.
type storage struct {
	measured, added int64  // added was accepted here since the last measurement began.
	known           bool   // measured is valid.
	outdated        bool   // A trim or a deletion ended after the last measurement began.
	resets          int    // The number of calls of forget.
	partial         bool   // See [Measurement.Partial].
	unmeasured      uint64 // See [Measurement.Unmeasured].

	finished time.Time
	took     time.Duration
	running  chan struct{} // Closed at the end of the measurement in progress; nil if there is none.
}

func (s *storage) forget() {
	s.measured = 0
	s.added = 0
	s.known = false
	s.outdated = true
	s.partial = false
	s.resets++
}

// interval is how long a measurement counts as current. It grows with the namespace, so that
// measuring takes a small part of the time.
func (s *storage) interval() time.Duration { return max(time.Second, 10*s.took) }

// ErrMeasuring says that an append must wait for a measurement.
var ErrMeasuring = errors.New("the stored bytes of the namespace are being measured")

// TryStore is [Tenant.Store] that returns [ErrMeasuring] instead of waiting.
func (t *Tenant) TryStore(n int64) error {
	_, err := t.tryStore(n)
	return err
}

// Store accepts n more stored bytes, or returns a *catalog.QuotaExceeded. It refuses only on a
// current measurement, and waits for one if necessary.
func (t *Tenant) Store(ctx context.Context, n int64) error {
	var timeout <-chan time.Time
	for {
		measured, err := t.tryStore(n)
		if measured == nil {
			return err
		}
		if timeout == nil {
			timeout = time.After(measureWait)
		}
		select {
		case <-measured:
		case <-timeout:
			return t.unmeasured()
		case <-ctx.Done():
			return t.unmeasured()
		}
	}
}

func (t *Tenant) unmeasured() error {
	return &meta.Throttled{RetryAfter: time.Second, Why: "the stored bytes of namespace " + t.name + " are not measured yet"}
}

func (t *Tenant) tryStore(n int64) (measured <-chan struct{}, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, limit := &t.storage, int64(t.meters[StoredBytes].limit)
	if limit == 0 {
		return nil, nil
	}
	age := time.Since(s.finished)
	switch {
	case s.known && s.measured+s.added+n <= limit:
		// Other brokers fill the same free space, so a tenant that uses it quickly measures sooner.
		if s.added += n; age > 5*s.interval() || age > s.interval()/4 && s.added > (limit-s.measured)/16 {
			t.startMeasurement()
		}
		return nil, nil
	case s.partial: // The scan may take minutes, so the append does not wait for it.
		if age > s.interval() {
			t.startMeasurement()
		}
		if s.measured+n > limit {
			return nil, t.refuseBytes(limit)
		}
	case s.outdated || s.running != nil || age > s.interval():
		if t.startMeasurement(); s.running != nil {
			return s.running, ErrMeasuring
		}
	case s.known:
		return nil, t.refuseBytes(limit)
	}
	return nil, t.unmeasured()
}

func (t *Tenant) refuseBytes(limit int64) error {
	t.meters[StoredBytes].Refused++
	return &catalog.QuotaExceeded{Namespace: t.name, Limit: unit.Size(limit) + " stored", Remedy: "trim or delete streams"}
}

// lastComplete returns the bytes of the last measurement, unless that was partial.
func (t *Tenant) lastComplete() (m Measurement, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := &t.storage
	return Measurement{Bytes: uint64(s.measured + s.added), Unmeasured: s.unmeasured}, s.known && !s.partial
}

// Unstore takes back the bytes of a batch that was refused after [Tenant.Store].
func (t *Tenant) Unstore(n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unstore(n)
}

func (t *Tenant) unstore(n int64) { t.storage.added = max(0, t.storage.added-n) }

func (t *Tenant) outdate() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.storage.outdated = true
}

// refresh starts a measurement for the metrics, if the last one is outdated or old.
func (t *Tenant) refresh() {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, age := &t.storage, time.Since(t.storage.finished)
	limited := slices.ContainsFunc([]Resource{StoredBytes, Streams, Shards, Queues, Names}, func(r Resource) bool { return t.meters[r].limit > 0 })
	if limited && ((s.outdated || s.partial) && age > s.interval() || age > 60*s.interval()) {
		t.startMeasurement()
	}
}

// startMeasurement queues a measurement, unless one is in progress. The caller holds t.mu.
func (t *Tenant) startMeasurement() {
	if t.storage.running != nil {
		return
	}
	t.storage.running = make(chan struct{})
	t.measure(t)
}

// runMeasurement makes the measurement that startMeasurement queued.
func (t *Tenant) runMeasurement(ctx context.Context, measure func(ctx context.Context, namespace string, sizes bool) (Measurement, error)) error {
	s, began := &t.storage, time.Now()
	t.mu.Lock()
	covered, resets, sizes := s.added, s.resets, t.meters[StoredBytes].limit > 0
	s.outdated = false
	t.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	m, err := measure(ctx, t.name, sizes)

	t.mu.Lock()
	defer t.mu.Unlock()
	close(s.running)
	s.running, s.finished = nil, time.Now()
	if err != nil {
		return err
	}
	s.took = time.Since(began)
	if m.Counted {
		t.meters[Streams].Current = float64(m.Streams)
		t.meters[Shards].Current, t.meters[Queues].Current, t.meters[Names].Current = float64(m.Rows.Shards), float64(m.Rows.Queues), float64(m.Rows.Names)
	}
	if !sizes || resets != s.resets {
		return nil
	}
	s.measured, s.known = int64(m.Bytes), true
	s.partial, s.unmeasured = m.Partial, m.Unmeasured
	if m.Unmeasured > 0 {
		s.took = min(s.took, time.Second/10) // The wait for an offline shard says nothing about the cost.
	}
	if m.Partial {
		t.startMeasurement()
		return nil
	}
	s.added = max(0, s.added-covered)
	return nil
}
