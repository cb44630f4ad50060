package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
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
	shard   meta.ShardID
	key     string // It is empty if nothing records which object had the data.
	corrupt bool
}

func (e *lossError) what() string {
	switch {
	case e.corrupt:
		return fmt.Sprintf("object %s is damaged", e.key)
	case e.key == "":
		return "the pack or the manifest with its newest archive mark is missing from the bucket"
	case e.key == pack.Folder: // Nothing records which pack had the shard's slice.
		return "an object under " + pack.Folder + " is missing from the bucket"
	}
	return fmt.Sprintf("object %s is missing from the bucket", e.key)
}

func (e *lossError) Error() string {
	if e.corrupt {
		return e.what() + ": " + DamageAdvice(e.shard)
	}
	return e.what() + ": check the bucket's lifecycle rules, then " + DamageAdvice(e.shard)
}

func (e *lossError) Unwrap() error { return meta.ErrCorrupt }

// suspicion names what a shard may have lost: a manifest, or the object with a record.
type suspicion struct {
	manifest tiering.ManifestID // The shard needs this manifest or a later one.
	offset   meta.Offset
	corrupt  bool // The record must be read, and not only its object asked for.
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

// forget ends a shard's loss, and has a round plan the compaction that rounds have skipped meanwhile.
func (l *Losses) forget(id meta.ShardID) {
	l.mu.Lock()
	_, lost := l.byShard[id]
	delete(l.byShard, id)
	l.mu.Unlock()
	if t := l.a.opts.Host.Tracker(id); lost && t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.expireLocked()
	}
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
	lost, err := l.missingObject(ctx, id, what)
	if err != nil || lost == nil {
		return nil
	}
	if l.note(what, lost, l.a.clock.now()) {
		l.a.opts.Host.Alarm(id, lost)
	}
	l.publish(ctx, what, lost)
	return lost
}

// missingObject returns an object that the shard needs and that is missing or corrupt, or nil.
func (l *Losses) missingObject(ctx context.Context, id meta.ShardID, what suspicion) (*lossError, error) {
	ctx, cancel := context.WithTimeout(ctx, lossTimeout)
	defer cancel()
	// Garbage collection may remove an object between two requests. It is lost only if it is
	// still needed at a second look.
	lost, err := l.lookForObject(ctx, id, what)
	if err != nil || lost == nil {
		return nil, err
	}
	again, err := l.lookForObject(ctx, id, what)
	if again == nil || *again != *lost {
		return nil, err
	}
	return lost, nil
}

func (l *Losses) lookForObject(ctx context.Context, id meta.ShardID, what suspicion) (*lossError, error) {
	row, err := l.a.opts.Catalog.Shard(ctx, id)
	if errors.Is(err, meta.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	needed := what.manifest
	if base := ManifestID(row.Base); needed.Lineage < row.Lineage || needed.Mark <= base.Mark {
		needed = base
	}
	store := l.a.opts.Store
	m, err := l.a.Newest(ctx, row)
	if errors.Is(err, bucket.ErrNotExist) || err == nil && (m == nil || precedes(m.ID(), needed)) {
		if needed.IsZero() {
			return nil, nil
		}
		if m, err = store.LoadManifest(ctx, id, needed); errors.Is(err, bucket.ErrNotExist) {
			return l.missingUnder(ctx, id, needed)
		}
	}
	key, offset := "", what.offset
	if err == nil {
		offset = max(offset, m.StartOffset)
		key, err = store.Auditor().MissingAt(ctx, m, offset)
	}
	if key != "" && err == nil {
		return &lossError{shard: id, key: key}, nil
	}
	if err == nil && what.corrupt {
		for _, err = range store.Batches(ctx, m, tiering.OffsetRange{First: offset, Next: offset + 1}) {
			break
		}
	}
	return corruption(id, err)
}

// corruption returns the object that an error calls corrupt, or else the error.
func corruption(id meta.ShardID, err error) (*lossError, error) {
	if damage, ok := errors.AsType[*tiering.DamagedError](err); ok && !derivable(err) {
		return &lossError{shard: id, key: damage.Key, corrupt: damage.Key != pack.Folder}, nil
	}
	return nil, err
}

// derivable reports whether an error is about a root or an index part, which the compactor rebuilds.
func derivable(err error) bool {
	damage, ok := errors.AsType[*tiering.DamagedError](err)
	if !ok {
		return false
	}
	key, err := pack.ParseKey(damage.Key)
	return err == nil && !key.Kind.IsPack() || strings.HasPrefix(damage.Key, pack.RootFolder)
}

// missingUnder names what a mark that cannot be loaded has lost. A slice mark has no manifest object
// of its own: it lacks its pack, or the object that it names.
func (l *Losses) missingUnder(ctx context.Context, id meta.ShardID, mark tiering.ManifestID) (*lossError, error) {
	store, lost := l.a.opts.Store, &lossError{shard: id}
	var stored tiering.ManifestID
	entries, err := store.PackIndex().Slices(ctx, id)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(entries, func(e pack.Entry) bool { return e.ID() == pack.MarkID(mark) }); i >= 0 {
		lost.key, stored = entries[i].Pack.String(), tiering.ManifestID(entries[i].Stored)
	} else if !store.Ownership().HasPacks() {
		stored = mark
	} else if t := l.a.opts.Host.Tracker(id); t != nil {
		if _, p, err := t.log().readMark(ctx, mark.Mark); err == nil && p.Slice == nil {
			stored = mark
		} else if err == nil {
			lost.key, stored = pack.Folder, tiering.ManifestID{Lineage: p.Slice.ManifestLineage, Mark: p.Slice.ManifestMark}
		}
	}
	if !stored.IsZero() {
		if _, err := store.LoadStored(ctx, id, stored); errors.Is(err, bucket.ErrNotExist) {
			lost.key = tiering.ManifestKey(id, stored)
		} else if err != nil {
			return corruption(id, err)
		}
	}
	return lost, nil
}

// recheck forgets a loss once its object is back, or a repair, a trim or a delete on any
// broker has made it irrelevant.
func (l *Losses) recheck(ctx context.Context) error {
	var failure error
	for _, known := range l.due(l.a.clock.now()) {
		id := known.err.shard
		lost, err := l.missingObject(ctx, id, known.suspicion)
		if err != nil {
			failure = fmt.Errorf("shard %s: %w", id, err)
		} else if lost == nil {
			l.forget(id)
			l.reconsider(ctx, id)
		}
	}
	return failure
}

// suspect names the manifest that the log relies on, and the record at an offset.
func (t *Tracker) suspect(offset meta.Offset) suspicion {
	if st := t.shard.Status(); st.ConfirmedMark != 0 {
		return suspicion{manifest: tiering.ManifestID{Lineage: st.Lineage, Mark: st.ConfirmedMark}, offset: offset}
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
		return t.a.losses.explain(ctx, t.shard.ID(), t.suspect(offset), err)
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
		if lost, _ := l.missingObject(ctx, id, what); lost != nil {
			l.note(what, lost, l.a.clock.now())
			l.publish(ctx, what, lost)
		}
		return nil
	})
}

// suggestsLoss reports whether an error of the store may come from a missing or corrupt object.
func suggestsLoss(err error) bool {
	_, damaged := errors.AsType[*tiering.DamagedError](err)
	return damaged || errors.Is(err, meta.ErrNotFound)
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
	return l.explain(ctx, id, suspicion{offset: offset}, err)
}

// explain returns the error to report for one that suggests a loss, or for a read that found nothing.
func (l *Losses) explain(ctx context.Context, id meta.ShardID, what suspicion, err error) error {
	damage, ok := errors.AsType[*tiering.DamagedError](err)
	if derivable(err) {
		return meta.Errorf(meta.ErrUnavailable, "object %s is missing or damaged, and is being rebuilt from the packs: try again", damage.Key)
	}
	if ok {
		what.offset, what.corrupt = max(what.offset, damage.First), damage.Len > 0
	}
	return withLoss(err, l.confirm(ctx, id, what))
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
