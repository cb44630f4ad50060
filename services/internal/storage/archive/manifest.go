package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// ManifestID returns the id of the manifest that a base names, or the zero id for no base.
func ManifestID(b catalog.Base) tiering.ManifestID {
	return tiering.ManifestID{Lineage: b.Lineage, Mark: b.Mark}
}

// BaseOf returns the base of a shard that continues from a manifest alone.
func BaseOf(m *tiering.Manifest) catalog.Base {
	return catalog.Base{Through: m.ArchivedEnd - 1, Lineage: m.Lineage, Mark: m.Mark, Next: m.NextOffset}
}

func precedes(a, b tiering.ManifestID) bool {
	return a.Lineage < b.Lineage || a.Lineage == b.Lineage && a.Mark < b.Mark
}

// Newest returns the newest manifest of a row's lineage, or nil if nothing is archived.
func (a *Archiver) Newest(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error) {
	return a.newest(ctx, a.opts.Store.Newest, row.ID, row.Lineage, ManifestID(row.Base))
}

// CompleteNewest is [Archiver.Newest] for a mark that a new lineage or a snapshot will name. It
// fails if a pack that cannot be read may hold a later one.
func (a *Archiver) CompleteNewest(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error) {
	return a.newest(ctx, a.opts.Store.CompleteNewest, row.ID, row.Lineage, ManifestID(row.Base))
}

// listNewest is [tiering.Store.Newest] or [tiering.Store.CompleteNewest].
type listNewest func(context.Context, meta.ShardID, meta.Lineage, tiering.ManifestID) (*tiering.Manifest, error)

// newest calls list, but does not depend on the listing for the manifests that
// the row's base and this broker's replica name. It asks for those by key if they are newer.
func (a *Archiver) newest(ctx context.Context, list listNewest, id meta.ShardID, lineage meta.Lineage, base tiering.ManifestID) (*tiering.Manifest, error) {
	listed, err := list(ctx, id, lineage, base)
	if err != nil && !tiering.MayBeAbsent(err) {
		return nil, err
	}
	var known []tiering.ManifestID // newest first
	if t := a.opts.Host.Tracker(id); t != nil {
		if rep := t.shard.Replica(); rep.Lineage == lineage {
			known = append(known, tiering.ManifestID{Lineage: lineage, Mark: rep.LastMark}, tiering.ManifestID{Lineage: lineage, Mark: rep.WrittenMark})
		}
	}
	var tried tiering.ManifestID
	for _, k := range append(known, base) {
		if k.Mark == 0 || k == tried || listed != nil && !precedes(listed.ID(), k) {
			continue
		}
		if m, err := a.opts.Store.LoadManifest(ctx, id, k); !tiering.MayBeAbsent(err) {
			return m, err
		}
		tried = k
	}
	return listed, err
}

// Base returns the state with which an empty or outdated replica begins. That is the row's
// base, or the newest manifest if the base's has been superseded and deleted.
func (a *Archiver) Base(ctx context.Context, row catalog.ShardRow) (*replica.Base, error) {
	m, err := a.opts.Store.LoadManifest(ctx, row.ID, ManifestID(row.Base))
	if err == nil {
		return &replica.Base{Lineage: row.Lineage, LSN: row.Base.Through, Mark: row.Base.Mark, State: m.State}, nil
	}
	if !tiering.MayBeAbsent(err) && !suggestsLoss(err) {
		return nil, err
	}
	later, failed := a.Newest(ctx, row)
	if failed != nil && !tiering.MayBeAbsent(failed) && !suggestsLoss(failed) {
		return nil, failed
	}
	// A manifest that is older than the base would hand out its offsets a second time.
	if later == nil || later.Lineage != row.Lineage || precedes(later.ID(), ManifestID(row.Base)) {
		return nil, a.losses.explain(ctx, row.ID, suspicion{}, err)
	}
	return &replica.Base{Lineage: row.Lineage, LSN: later.ArchivedEnd - 1, State: later.State}, nil // The log has its mark.
}

// ancestor returns the manifest of a mark that is the base's or precedes it. The replica may
// have lost the later marks while the bucket kept their manifests, and the mark may belong to
// a lineage before the base's.
func (a *Archiver) ancestor(ctx context.Context, shard meta.ShardID, base tiering.ManifestID, mark meta.LSN) (*tiering.Manifest, error) {
	for id := base; ; {
		m, err := a.opts.Store.LoadManifest(ctx, shard, id)
		if err != nil || m.Mark == mark {
			return m, err
		}
		if m.Derived && m.Stored.Mark == mark { // The slices in between may have been joined.
			id = m.Stored
		} else if id = m.Parent; id.IsZero() || m.Mark < mark {
			return nil, meta.Errorf(meta.ErrCorrupt, "shard %s: no manifest of mark %d leads to the one of mark %d, on which its lineage is based", shard, mark, base.Mark)
		}
	}
}

func (t *Tracker) cachedManifest() *tiering.Manifest {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.manifest
}

// cacheManifest records a manifest that this broker has written.
func (t *Tracker) cacheManifest(m *tiering.Manifest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.has(flagEnded) {
		t.manifest = m
		t.noteCutLocked(m)
	}
}

// Manifest returns a manifest that covers everything that the log has dropped, or nil if
// nothing is archived. The cached one is outdated once another leader has archived more.
func (t *Tracker) Manifest(ctx context.Context) (*tiering.Manifest, error) {
	st := t.shard.Status()
	covers := func(m *tiering.Manifest) bool {
		// A woken shard's log begins after its base, whose entries beyond the archived end hold no records.
		return m.ArchivedEnd >= st.Visible.Droppable || m.ID() == ManifestID(st.Row.Base) && st.Row.Base.Through+1 >= st.Visible.Droppable
	}
	// A compaction does not move the archived end, but an older manifest may show a deleted key.
	if m := t.cachedManifest(); m != nil && covers(m) && (!st.Config.EverCompacted() || m.Mark >= st.ConfirmedMark) {
		return m, nil
	}
	if m, err := t.derive(ctx, st.ConfirmedMark, t.cachedManifest()); err == nil && m != nil && m.ArchivedEnd >= st.Visible.Droppable {
		return t.cacheNewer(m)
	}
	if s := t.snapshot(); s.has(flagServing) && st.ArchivedEnd == 1 && st.Row.Base.IsZero() && t.a.sharedBelow() > 0 {
		return nil, nil // The leader's log has no mark, which saves a listing for each new stream.
	}
	return t.Refetch(ctx)
}

// Refetch looks for the newest manifest in the bucket and caches it. Readers call it when an
// object that their manifest names is gone.
func (t *Tracker) Refetch(ctx context.Context) (*tiering.Manifest, error) {
	st := t.shard.Status()
	m, err := t.a.newest(ctx, t.a.opts.Store.Newest, t.shard.ID(), cmp.Or(st.Lineage, st.Row.Lineage), ManifestID(st.Row.Base))
	if err != nil || m == nil {
		return nil, err
	}
	return t.cacheNewer(m)
}

// cacheNewer caches a manifest unless a later one is cached, and returns the cached one.
func (t *Tracker) cacheNewer(m *tiering.Manifest) (*tiering.Manifest, error) {
	t.mu.Lock()
	ended := t.has(flagEnded)
	if !ended && (t.manifest == nil || !precedes(m.ID(), t.manifest.ID())) {
		t.manifest = m
	}
	m = t.manifest
	t.mu.Unlock()
	if ended {
		return nil, t.shard.Status().Gone
	}
	return m, nil
}

// ConfirmedManifest returns the newest manifest that the committed log knows to be in the bucket,
// or a later one that this broker has written or is to adopt; nil if the log knows of none.
// It never lists: a manifest that the bucket lacks is a [bucket.ErrNotExist].
func (t *Tracker) ConfirmedManifest(ctx context.Context) (*tiering.Manifest, error) {
	return t.confirmedManifest(ctx, t.shard.Status().Row)
}

func (t *Tracker) confirmedManifest(ctx context.Context, row Placement) (*tiering.Manifest, error) {
	st := t.shard.Status() // It is read first because a manifest is cached before it is confirmed.
	id, mark, next := t.shard.ID(), st.ConfirmedMark, st.ConfirmedNext
	if known := t.cachedManifest(); known != nil && known.Lineage == row.Lineage && known.Mark >= mark && known.NextOffset >= next {
		return known, nil
	}
	if t.missedBase(ctx, &st) {
		if m, err := t.a.opts.Store.LoadManifest(ctx, id, ManifestID(st.Row.Base)); !lostObject(err) {
			return m, err
		}
	}
	if mark == 0 && next == 0 {
		return nil, nil
	}
	m, err := t.derive(ctx, mark, t.cachedManifest())
	if err == nil && (m == nil || m.NextOffset < next) {
		m, err = t.a.opts.Store.LoadManifest(ctx, id, tiering.ManifestID{Lineage: row.Lineage, Mark: mark})
	}
	if tiering.MayBeAbsent(err) && !row.Base.IsZero() && row.Base.Lineage < row.Lineage {
		// The mark may be of the lineage before. The two can have marks at the same LSN, so the offsets must fit too.
		earlier, failed := t.a.ancestor(ctx, id, ManifestID(row.Base), mark)
		switch {
		case failed == nil && earlier.NextOffset >= next:
			return earlier, nil
		case failed != nil && !errors.Is(failed, meta.ErrCorrupt):
			err = failed
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the log says that the records below offset %d are archived, but their manifest cannot be read: %w", next, err)
	}
	return m, nil
}

// CompleteManifest returns the shard's newest manifest, or an error if that lacks records which
// the log knows to be archived. A lineage that began from such a manifest would never look for
// the right one, so only an operator may begin it.
func (t *Tracker) CompleteManifest(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error) {
	m, err := t.a.CompleteNewest(ctx, row)
	rep := t.shard.Replica()
	if err != nil || rep.Lineage != row.Lineage || rep.WrittenNext == 0 || m != nil && m.NextOffset >= rep.WrittenNext {
		return m, err
	}
	return nil, meta.Errorf(meta.ErrCorrupt, "shard %s: manifest %s is missing from the bucket: put it back, or go on without it by `varve shard abandon` and `varve stream repair %s`",
		row.ID, tiering.ManifestKey(row.ID, tiering.ManifestID{Lineage: row.Lineage, Mark: rep.WrittenMark}), row.ID.Stream)
}

// sealParent returns the manifest that the mark of a sealed range will continue. That mark follows all
// committed entries. The range's end is no substitute for its LSN, because a cut can precede the parent's mark.
func (t *Tracker) sealParent(ctx context.Context, seal replica.Seal) (*tiering.Manifest, error) {
	return t.loadParent(ctx, replica.MarkRef{LSN: t.shard.Status().Commit + 1, Parent: seal.Parent}, t.cachedManifest())
}

// loadParent returns the manifest that a mark continues. It belongs to the shard's lineage or,
// for the lineage's first marks, to the history on which that is based. Both may have a mark at
// the same LSN, and the lineage's own manifest may be the one of this very mark, written before
// a stop: a mark never continues itself. Known, which may be nil, saves a request if it fits.
func (t *Tracker) loadParent(ctx context.Context, ref replica.MarkRef, known *tiering.Manifest) (*tiering.Manifest, error) {
	if ref.Parent == 0 {
		return nil, nil
	}
	id, row := t.shard.ID(), t.shard.Status().Row
	based := !row.Base.IsZero() && row.Base.Lineage < row.Lineage
	own := tiering.ManifestID{Lineage: row.Lineage, Mark: ref.Parent}
	inherited := based && ref.Parent >= ref.LSN
	if !inherited && known != nil && known.ID() == own {
		return known, nil
	}
	// Looking in the bucket for a mark that does not exist would take a listing of the packs.
	if !inherited && (!based || ref.Parent != row.Base.Mark || t.log().mayBeMark(ref.Parent)) {
		if m, err := t.derive(ctx, ref.Parent, known); err != nil || m != nil {
			return m, err
		}
		m, err := t.a.opts.Store.LoadManifest(ctx, id, own)
		if !tiering.MayBeAbsent(err) || !based {
			return m, err
		}
	}
	if known != nil && known.Mark == ref.Parent && known.Lineage == row.Base.Lineage {
		return known, nil
	}
	return t.a.ancestor(ctx, id, ManifestID(row.Base), ref.Parent)
}
