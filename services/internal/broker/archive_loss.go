package broker

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// checkOldestEvery is how often an archiving shard checks that its oldest segment exists.
	// A lifecycle rule removes that one first.
	checkOldestEvery = time.Hour
	// A known loss is checked again after a quarter of its age, within these bounds.
	minRecheck, maxRecheck = 2 * time.Second, time.Minute
	// maxRechecks bounds how many losses are checked again every minRecheck.
	maxRechecks = 16
	lossTimeout = 10 * time.Second
)

// lossError says that the bucket lacks an object that a shard needs. It is not a
// [meta.ErrNotFound], which would tell a client that the stream does not exist.
type lossError struct {
	shard meta.ShardID
	key   string
}

func (e *lossError) Error() string {
	return fmt.Sprintf("object %s is missing from the bucket: check the bucket's lifecycle rules, then put the object back or run `varve stream repair %s`", e.key, e.shard.Stream)
}

func (e *lossError) Unwrap() error { return meta.ErrCorrupt }

// suspicion names what a shard may have lost: a manifest, or the object with a record.
type suspicion struct {
	manifest tiering.ManifestID // The shard needs this manifest or a later one.
	offset   meta.Offset
}

type loss struct {
	suspicion
	err            *lossError
	since, checked moment
}

// losses are the shards that this broker knows to have lost objects. Its lock is a leaf.
type losses struct {
	mu      sync.Mutex
	byShard map[meta.ShardID]loss
}

func (l *losses) get(id meta.ShardID) (loss, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known, ok := l.byShard[id]
	return known, ok
}

func (l *losses) forget(id meta.ShardID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byShard, id)
}

// note records a loss and reports whether the shard had none before.
func (l *losses) note(what suspicion, err *lossError, now moment) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byShard == nil {
		l.byShard = map[meta.ShardID]loss{}
	}
	known, ok := l.byShard[err.shard]
	if !ok {
		known.since = now
	}
	l.byShard[err.shard] = loss{what, err, known.since, now}
	return !ok
}

// due returns losses that should be checked again, and counts them as checked.
func (l *losses) due(now moment) (due []loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, known := range l.byShard {
		if len(due) < maxRechecks && known.checked.age(now) >= min(max(known.since.age(now)/4, minRecheck), maxRecheck) {
			known.checked = now
			l.byShard[id] = known
			due = append(due, known)
		}
	}
	return due
}

func (l *losses) errors() map[meta.ShardID]error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make(map[meta.ShardID]error, len(l.byShard))
	for id, known := range l.byShard {
		all[id] = known.err
	}
	return all
}

// confirmLoss checks a suspicion against the catalog and the bucket. If an object is lost, it
// raises the alarm and returns a [lossError]. It returns nil if the object is there or was
// superseded, and also if that cannot be told now.
func (b *Broker) confirmLoss(ctx context.Context, id meta.ShardID, what suspicion) error {
	if known, ok := b.losses.get(id); ok && known.suspicion == what && known.checked.age(b.moment()) < minRecheck {
		return known.err
	}
	key, err := b.missingObject(ctx, id, what)
	if err != nil || key == "" {
		return nil
	}
	lost := &lossError{id, key}
	if b.losses.note(what, lost, b.moment()) {
		b.events.alarm(id, lost)
	}
	return lost
}

// missingObject returns the key of an object that the shard needs and the store does not find, or "".
func (b *Broker) missingObject(ctx context.Context, id meta.ShardID, what suspicion) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lossTimeout)
	defer cancel()
	// Garbage collection may remove an object between two requests. It is lost only if it is
	// still needed at a second look.
	key, err := b.lookForObject(ctx, id, what)
	if err != nil || key == "" {
		return "", err
	}
	again, err := b.lookForObject(ctx, id, what)
	if again != key {
		return "", err
	}
	return key, err
}

func (b *Broker) lookForObject(ctx context.Context, id meta.ShardID, what suspicion) (string, error) {
	row, err := b.opts.Catalog.Shard(ctx, id)
	if errors.Is(err, meta.ErrNotFound) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	needed := what.manifest
	if base := manifestID(row.Base); needed.Lineage < row.Lineage || needed.Mark <= base.Mark {
		needed = base
	}
	m, err := b.newest(ctx, row)
	if errors.Is(err, bucket.ErrNotExist) || err == nil && (m == nil || precedes(m.ID(), needed)) {
		if needed.IsZero() {
			return "", nil
		}
		if m, err = b.opts.Store.LoadManifest(ctx, id, needed); errors.Is(err, bucket.ErrNotExist) {
			return tiering.ManifestKey(id, needed), nil
		}
	}
	if err != nil {
		return "", err
	}
	return b.opts.Store.MissingAt(ctx, m, what.offset)
}

func precedes(a, b tiering.ManifestID) bool {
	return a.Lineage < b.Lineage || a.Lineage == b.Lineage && a.Mark < b.Mark
}

// recheckLosses forgets a loss once its object is back, or a repair, a trim or a delete on any
// broker has made it irrelevant.
func (b *Broker) recheckLosses(ctx context.Context) error {
	for ; ctx.Err() == nil; pause(ctx, minRecheck) {
		for _, known := range b.losses.due(b.moment()) {
			id := known.err.shard
			if key, err := b.missingObject(ctx, id, known.suspicion); err == nil && key == "" {
				b.losses.forget(id)
			}
		}
	}
	return nil
}

// confirmedMark returns the mark whose manifest the log relies on, or 0, and where that
// manifest's range ends. It is valid while the replica serves. s.mu is held.
func (s *shard) confirmedMark() (mark, end meta.LSN) {
	mark, _ = s.durable.ConfirmedManifest()
	return mark, s.durable.View().Droppable
}

// suspect names the manifest that the log relies on, and the record at an offset.
func (s *shard) suspect(offset meta.Offset) suspicion {
	s.mu.Lock()
	defer s.mu.Unlock()
	if mark, _ := s.confirmedMark(); mark != 0 {
		return suspicion{tiering.ManifestID{Lineage: s.durable.Lineage(), Mark: mark}, offset}
	}
	return suspicion{offset: offset}
}

// confirmLoss is [Broker.confirmLoss] for what the shard's log relies on.
func (s *shard) confirmLoss(ctx context.Context, offset meta.Offset) error {
	return s.b.confirmLoss(ctx, s.id, s.suspect(offset))
}

// trackLoss follows up an alarm about a shard's objects, so that a loss shows in [Broker.ArchiveStates].
func (b *Broker) trackLoss(id meta.ShardID) {
	b.opts.Group.Go("lost objects", func(ctx context.Context) error {
		b.mu.RLock()
		s := b.find(id)
		b.mu.RUnlock()
		var what suspicion
		if s != nil {
			what = s.suspect(0)
		}
		if key, _ := b.missingObject(ctx, id, what); key != "" {
			b.losses.note(what, &lossError{id, key}, b.moment())
		}
		return nil
	})
}

// suggestsLoss reports whether an error of the store may come from a missing object.
func suggestsLoss(err error) bool {
	damaged, ok := errors.AsType[*tiering.DamagedError](err)
	return ok && damaged.Len == 0 || errors.Is(err, meta.ErrNotFound)
}

// withLoss returns the error to report for a failed read, given the result of confirmLoss.
func withLoss(err, lost error) error {
	confirmed, ok := errors.AsType[*lossError](lost)
	if !ok {
		return err
	}
	if _, ok := errors.AsType[*tiering.DamagedError](err); ok { // It names the offsets at which reading can go on.
		return fmt.Errorf("%w, or run `varve stream repair %s`", err, confirmed.shard.Stream)
	}
	return lost
}

// explainRead checks whether the failure of a read from the bucket is due to a lost object.
func (b *Broker) explainRead(ctx context.Context, id meta.ShardID, offset meta.Offset, err error) error {
	if !suggestsLoss(err) {
		return err
	}
	return withLoss(err, b.confirmLoss(ctx, id, suspicion{offset: offset}))
}

// checkOldest looks now and then whether the shard's oldest segment is still in the bucket.
func (s *shard) checkOldest(ctx context.Context) {
	now := s.b.moment()
	s.mu.Lock()
	m := s.tier.manifest
	due := m != nil && (len(m.Older) > 0 || len(m.Segments) > 1) && (s.tier.checked == 0 || s.tier.checked.age(now) >= checkOldestEvery)
	if due {
		s.tier.checked = now
	}
	s.mu.Unlock()
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lossTimeout)
	defer cancel()
	if key, _ := s.b.opts.Store.MissingAt(ctx, m, 0); key != "" {
		_ = s.confirmLoss(ctx, 0) // New records are archived all the same.
	}
}

// restoreMarked uploads the segments of marks without a manifest again if they have been
// removed meanwhile. The log still has their entries, and drops them once the manifest is written.
func (s *shard) restoreMarked(ctx context.Context) error {
	s.mu.Lock()
	marks, vector := s.core().Marks(), s.durable.Vector()
	s.mu.Unlock()
	for _, ref := range marks {
		_, p, err := s.readMark(ctx, ref.LSN)
		if err != nil {
			return err
		}
		if p.Segment == nil || len(p.Inputs) > 0 {
			continue
		}
		restored, err := s.b.opts.Store.RestoreSegment(ctx, &p, vector, func(ctx context.Context) iter.Seq2[entry.Entry, error] {
			return s.entries(ctx, p.Start, p.End)
		})
		if err != nil {
			return err
		}
		if restored {
			s.b.opts.Logger.Warn("a new segment was missing from the bucket and was uploaded again", "shard", s.id.String(), "object", p.Segment.Key)
		}
	}
	return nil
}
