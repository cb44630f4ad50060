package archive

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/storage/gc"
	"github.com/varve-io/varve/tiering"
)

// The replica that survives an abandon may have missed the newest marks or their confirmations. It cannot
// continue from the mark that it knows, because the bucket keeps only what the row's base needs. So the
// first round of the new lineage adopts the base:
//
//	read the base's records that the log will drop -> append a mark that ends where the base does
//	  -> store the base's manifest under that mark -> confirm it, and with it all earlier marks
//
// The entries after the base stay in the log and are archived as usual.

// adoptedKey is the key of the segment in a mark that adopts a base. It names no object and is in no
// manifest. The mark needs a segment only to tell the log at which offset the base ends.
const adoptedKey = "base"

// atBase reports whether a lineage continues an earlier one, and has confirmed nothing beyond its base.
func atBase(st *Status) bool {
	base := st.Row.Base
	return !base.IsZero() && base.Lineage < st.Row.Lineage && st.Lineage == st.Row.Lineage && st.Droppable <= base.Through+1
}

// missedBase reports whether the log relies on a mark that the row's base has superseded.
func (t *Tracker) missedBase(ctx context.Context, st *Status) bool {
	switch base := st.Row.Base; {
	case !atBase(st) || st.ArchivedEnd > base.Through+1:
		return false
	case st.Droppable <= base.Through:
		return true
	case st.ConfirmedMark >= base.Mark:
		return false
	case st.ConfirmedMark < st.Start: // The log begins at a leader's base, whose state names the mark before.
		return true
	}
	// The two end together, as after a merge. The LSN does not tell whether the log's mark is of the new lineage.
	if lineage, _, ok := t.log().confirmation(ctx, st.ConfirmedMark, st.Commit); ok {
		return lineage < st.Lineage
	}
	return !t.log().mayBeMark(st.ConfirmedMark) // It is the base of an earlier lineage.
}

// adoptingMark returns the newest mark if it is unconfirmed and was appended to adopt the base, or the zero header.
func (t *Tracker) adoptingMark(ctx context.Context) (entry.Header, error) {
	pending := t.shard.Replica().Pending
	if len(pending) == 0 {
		return entry.Header{}, nil
	}
	head, p, err := t.log().readMark(ctx, pending[len(pending)-1].LSN)
	empty := p.Segment == nil && p.Slice == nil && p.Compaction == nil
	if err == nil && p.End == t.shard.Status().Row.Base.Through+1 && (empty || p.Segment != nil && p.Segment.Key == adoptedKey) {
		return head, nil
	}
	return entry.Header{}, err
}

// baseToAdopt returns the manifest of a base that the log has missed, or nil. It is also nil if the bucket
// has lost a part of the base that the log can archive again, unless the adoption has begun.
func (t *Tracker) baseToAdopt(ctx context.Context) (*tiering.Manifest, error) {
	st := t.shard.Status()
	if !t.missedBase(ctx, &st) {
		return nil, nil
	}
	head, err := t.adoptingMark(ctx)
	if err != nil {
		return nil, err
	}
	base, err := t.a.opts.Store.LoadManifest(ctx, t.shard.ID(), ManifestID(st.Row.Base))
	if head.LSN != 0 || st.Start > st.ArchivedEnd { // The log cannot archive entries that precede its start.
		return base, err
	}
	if err == nil {
		err = t.a.checkReadable(ctx, base, st.ConfirmedNext)
	}
	if lostObject(err) {
		return nil, nil
	}
	return base, err
}

// checkReadable reads a manifest's records from an offset on.
func (a *Archiver) checkReadable(ctx context.Context, m *tiering.Manifest, from meta.Offset) (err error) {
	reader := a.opts.Store.NewReader(m, func(context.Context) (*tiering.Manifest, error) { return m, nil })
	defer reader.Close()
	for page := (tiering.Page{Next: max(from, m.StartOffset)}); err == nil && !page.End; reader.Release() {
		page, err = reader.Read(ctx, page.Next, 1<<20)
	}
	return err
}

// adoptBase makes the log continue from a base that it has missed. It can be repeated after a stop at any point.
func (r *round) adoptBase(ctx context.Context) error {
	st := r.shard.Status()
	base, err := r.t.baseToAdopt(ctx)
	if err != nil || base == nil {
		return err
	}
	mark := &entry.MarkPayload{
		Start: st.ArchivedEnd, End: base.ArchivedEnd, Parent: r.shard.Replica().LastMark,
		StartOffset: base.StartOffset, Level: base.Level, Row: base.Row, State: base.State,
	}
	if mark.Start < mark.End {
		mark.Segment = &meta.SegmentRef{Key: adoptedKey, FirstLSN: mark.Start, NextLSN: mark.End, FirstOffset: st.Archived, NextOffset: base.NextOffset}
	}
	head, err := r.t.adoptingMark(ctx)
	if err == nil && head.LSN == 0 {
		head.Epoch = st.Row.Epoch
		head.LSN, err = r.commitMark(ctx, mark.Encode(), head.Epoch)
	}
	if err != nil {
		return err
	}
	if err := r.a.checkClaim(ctx); err != nil {
		return err
	}
	renamed := *base
	renamed.Lineage, renamed.Mark, renamed.Epoch, renamed.Parent = st.Lineage, head.LSN, head.Epoch, base.StoredID()
	m, err := r.a.opts.Store.Mender().RebuildManifest(ctx, &renamed, &tiering.Audit{})
	if err != nil {
		return err
	}
	r.t.cacheManifest(m) // The confirmation lets the log drop the entries.
	r.a.opts.Collector.ManifestWritten(ctx, gc.Term{Lineage: m.Lineage, Epoch: st.Row.Epoch}, base, m)
	return r.confirm(ctx, m, mark, false)
}

// CheckFollowable returns an error, and asks for an upload, while a new replica could not follow this leader's marks.
// That replica would begin at the row's base, and ignore every mark that does not descend from the base's.
// If the shard has hibernated since that mark, the leader also lacks the entries that follow the base.
// After an upload the replica begins at the leader's mark instead.
func (t *Tracker) CheckFollowable() error {
	st := t.shard.Status()
	base := st.Row.Base
	missed := atBase(&st) && (st.ConfirmedMark != base.Mark || st.Droppable <= base.Through)
	gap := st.Start > base.Through+1 && st.ConfirmedMark < st.Start
	if st.Row.Members > 1 || !missed && !gap {
		return nil
	}
	t.Request(st.Commit)
	return meta.Errorf(meta.ErrUnavailable, "shard %s: it gets more replicas after its first upload in the new lineage: try again", t.shard.ID())
}
