package archive

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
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
	what := "object " + e.key
	if e.key == pack.Folder { // Nothing records which pack had the shard's slice.
		what = "an object under " + pack.Folder
	}
	return fmt.Sprintf("%s is missing from the bucket: check the bucket's lifecycle rules, then put the object back or run `varve stream repair %s`", what, e.shard.Stream)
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

// Losses records the shards that this broker knows to have lost objects.
type Losses struct {
	a *Archiver

	mu      sync.Mutex
	byShard map[meta.ShardID]loss
}

func (l *Losses) get(id meta.ShardID) (loss, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known, ok := l.byShard[id]
	return known, ok
}

func (l *Losses) forget(id meta.ShardID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byShard, id)
}

// note records a loss and reports whether the shard had none before.
func (l *Losses) note(what suspicion, err *lossError, now moment) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known, ok := l.byShard[err.shard]
	if !ok {
		known.since = now
	}
	l.byShard[err.shard] = loss{what, err, known.since, now}
	return !ok
}

// due returns losses that should be checked again, and counts them as checked.
func (l *Losses) due(now moment) (due []loss) {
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

func (l *Losses) errors() map[meta.ShardID]error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make(map[meta.ShardID]error, len(l.byShard))
	for id, known := range l.byShard {
		all[id] = known.err
	}
	return all
}

// confirm checks a suspicion against the catalog and the bucket. If an object is lost, it
// raises the alarm and returns a [lossError]. It returns nil if the object is there or was
// superseded, and also if that cannot be told now.
func (l *Losses) confirm(ctx context.Context, id meta.ShardID, what suspicion) error {
	if known, ok := l.get(id); ok && known.suspicion == what && known.checked.age(l.a.clock.now()) < minRecheck {
		return known.err
	}
	key, err := l.missingObject(ctx, id, what)
	if err != nil || key == "" {
		return nil
	}
	lost := &lossError{id, key}
	if l.note(what, lost, l.a.clock.now()) {
		l.a.opts.Host.Alarm(id, lost)
	}
	return lost
}

// missingObject returns the key of an object that the shard needs and the store does not find, or "".
func (l *Losses) missingObject(ctx context.Context, id meta.ShardID, what suspicion) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lossTimeout)
	defer cancel()
	// Garbage collection may remove an object between two requests. It is lost only if it is
	// still needed at a second look.
	key, err := l.lookForObject(ctx, id, what)
	if err != nil || key == "" {
		return "", err
	}
	again, err := l.lookForObject(ctx, id, what)
	if again != key {
		return "", err
	}
	return key, err
}

func (l *Losses) lookForObject(ctx context.Context, id meta.ShardID, what suspicion) (string, error) {
	row, err := l.a.opts.Catalog.Shard(ctx, id)
	if errors.Is(err, meta.ErrNotFound) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	needed := what.manifest
	if base := ManifestID(row.Base); needed.Lineage < row.Lineage || needed.Mark <= base.Mark {
		needed = base
	}
	m, err := l.a.Newest(ctx, row)
	if errors.Is(err, bucket.ErrNotExist) || err == nil && (m == nil || precedes(m.ID(), needed)) {
		if needed.IsZero() {
			return "", nil
		}
		if m, err = l.a.opts.Store.LoadManifest(ctx, id, needed); errors.Is(err, bucket.ErrNotExist) {
			return l.missingUnder(ctx, id, needed)
		}
	}
	if err != nil {
		return "", err
	}
	return l.a.opts.Store.MissingAt(ctx, m, what.offset)
}

// missingUnder returns the key to report for a mark that cannot be loaded. A slice mark has no
// manifest object of its own: it lacks its pack, or the object that it names.
func (l *Losses) missingUnder(ctx context.Context, id meta.ShardID, mark tiering.ManifestID) (string, error) {
	var slice *entry.Slice
	if t := l.a.opts.Host.Tracker(id); t != nil {
		if _, p, err := t.log().readMark(ctx, mark.Mark); err == nil {
			slice = p.Slice
		}
	}
	if slice == nil {
		return tiering.ManifestKey(id, mark), nil
	}
	if stored := (tiering.ManifestID{Lineage: slice.ManifestLineage, Mark: slice.ManifestMark}); !stored.IsZero() {
		if _, err := l.a.opts.Store.LoadStored(ctx, id, stored); errors.Is(err, bucket.ErrNotExist) {
			return tiering.ManifestKey(id, stored), nil
		} else if err != nil {
			return "", err
		}
	}
	return pack.Folder, nil
}

// recheck forgets a loss once its object is back, or a repair, a trim or a delete on any
// broker has made it irrelevant.
func (l *Losses) recheck(ctx context.Context) error {
	for ; ctx.Err() == nil; sleep(ctx, minRecheck) {
		for _, known := range l.due(l.a.clock.now()) {
			id := known.err.shard
			if key, err := l.missingObject(ctx, id, known.suspicion); err == nil && key == "" {
				l.forget(id)
			}
		}
	}
	return nil
}

// suspect names the manifest that the log relies on, and the record at an offset.
func (t *Tracker) suspect(offset meta.Offset) suspicion {
	if st := t.shard.Status(); st.ConfirmedMark != 0 {
		return suspicion{tiering.ManifestID{Lineage: st.Lineage, Mark: st.ConfirmedMark}, offset}
	}
	return suspicion{offset: offset}
}

// confirmLoss is [Losses.confirm] for the objects that the shard's log relies on.
func (t *Tracker) confirmLoss(ctx context.Context, offset meta.Offset) error {
	return t.a.losses.confirm(ctx, t.shard.ID(), t.suspect(offset))
}

// ExplainRead returns the error to report for a read of the shard's archive that failed with err,
// or that found nothing at the offset if err is nil. It names the object if one is lost.
func (t *Tracker) ExplainRead(ctx context.Context, offset meta.Offset, err error) error {
	if suggestsLoss(err) || err == nil && offset < t.shard.Status().Archived {
		return withLoss(err, t.confirmLoss(ctx, offset))
	}
	return err
}

// Investigate follows up an alarm about a shard's objects, so that a loss shows in [Archiver.States].
func (l *Losses) Investigate(id meta.ShardID) {
	l.a.opts.Group.Go("lost objects", func(ctx context.Context) error {
		var what suspicion
		if t := l.a.opts.Host.Tracker(id); t != nil {
			what = t.suspect(0)
		}
		if key, _ := l.missingObject(ctx, id, what); key != "" {
			l.note(what, &lossError{id, key}, l.a.clock.now())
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

// ExplainRead checks whether the failure of a read from the bucket is due to a lost object.
func (l *Losses) ExplainRead(ctx context.Context, id meta.ShardID, offset meta.Offset, err error) error {
	if !suggestsLoss(err) {
		return err
	}
	return withLoss(err, l.confirm(ctx, id, suspicion{offset: offset}))
}

// oldestCheckDue returns the cached manifest if its oldest segment should be checked now, or nil.
func (t *Tracker) oldestCheckDue() *tiering.Manifest {
	now := t.a.clock.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.manifest
	if m == nil || len(m.Older) == 0 && len(m.Segments) <= 1 || t.checked != 0 && t.checked.age(now) < checkOldestEvery {
		return nil
	}
	t.checked = now
	return m
}
