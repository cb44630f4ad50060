package archive

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// inspection is a manifest, or the outline of a lost one, and what the bucket has of it.
type inspection struct {
	manifest  *tiering.Manifest
	audit     *tiering.Audit
	rebuild   bool
	stateLost bool
}

// report describes the repair of a shard that holds the offsets from start to next.
func (in *inspection) report(start, next meta.Offset) Repaired {
	r := Repaired{Gaps: in.audit.Lost(start), ManifestRebuilt: in.rebuild, StateLost: in.stateLost, Start: start, Next: next}
	if len(r.Gaps) > 0 && r.Gaps[0].First == start {
		r.GivenUp, r.Start, r.Gaps = r.Gaps[0], r.Gaps[0].Next, r.Gaps[1:]
	}
	return r
}

// inspect audits the manifest of the mark that the log relies on. Its range ends at end.
func (p *repair) inspect(ctx context.Context, row catalog.ShardRow, mark, end meta.LSN) (*inspection, error) {
	store := p.a.opts.Store
	v, cached := p.t.shard.Replica(), p.t.cachedManifest()
	child := replica.MarkRef{LSN: v.Commit + 1, Parent: mark}
	if len(v.Pending) > 0 {
		child = v.Pending[0]
	}
	m, err := p.t.loadParent(ctx, child, nil)
	lost := errors.Is(err, bucket.ErrNotExist)
	if lost && cached != nil && cached.Mark == mark {
		m, err = cached, nil
	}
	if err == nil {
		audit, err := store.AuditManifest(ctx, m, inheritance(row))
		if err != nil {
			return nil, err
		}
		return &inspection{manifest: m, audit: audit, rebuild: lost || audit.Relisted}, nil
	}
	if !lost {
		return nil, err
	}
	if v.Start <= mark && mark <= v.Commit {
		head, payload, err := p.t.log().readMark(ctx, mark)
		if err == nil && payload.End == end {
			return p.inspectMark(ctx, row, head, &payload)
		} else if mark != row.Base.Mark {
			return nil, cmp.Or(err, meta.Errorf(meta.ErrCorrupt, "shard %s: the mark at LSN %d ends at LSN %d, want %d", p.id, mark, payload.End, end))
		}
	}
	if mark != row.Base.Mark {
		return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: this replica does not have the mark at LSN %d: move the shard's leader and try again", p.id, mark)
	}
	return p.a.inspectBase(ctx, row, p.replica.StateAfter(row))
}

// inspectMark outlines a lost manifest from its mark, which has all of it but the segments.
func (p *repair) inspectMark(ctx context.Context, row catalog.ShardRow, head entry.Header, payload *entry.MarkPayload) (*inspection, error) {
	state, err := replica.DecodeState(payload.State)
	if err != nil {
		return nil, err
	}
	m := &tiering.Manifest{Shard: p.id, Lineage: row.Lineage, Mark: head.LSN, Epoch: head.Epoch, Level: payload.Level, ArchivedEnd: payload.End, Row: payload.Row}
	if head.LSN == row.Base.Mark && head.Lineage <= row.Base.Lineage {
		m.Lineage = row.Base.Lineage
	}
	setState(m, state)
	audit, err := p.a.opts.Store.AuditSegments(ctx, m, inheritance(row))
	return &inspection{manifest: m, audit: audit, rebuild: true}, err
}

// inspectBase audits the manifest of a row's base. If that is lost, the shard's state is made
// from current, or if that is nil from the newest state that the bucket still has.
func (a *Archiver) inspectBase(ctx context.Context, row catalog.ShardRow, current *replica.State) (*inspection, error) {
	store, base := a.opts.Store, row.Base
	m, err := store.LoadManifest(ctx, row.ID, ManifestID(base))
	if err == nil {
		audit, err := store.AuditManifest(ctx, m, inheritance(row))
		if err != nil {
			return nil, err
		}
		return &inspection{manifest: m, audit: audit, rebuild: audit.Relisted}, nil
	} else if !errors.Is(err, bucket.ErrNotExist) {
		return nil, err
	}
	stream, _, err := a.opts.Host.ReadStream(ctx, row.ID.Stream)
	if err != nil {
		return nil, err
	}
	m = &tiering.Manifest{
		Shard: row.ID, Lineage: base.Lineage, Mark: base.Mark, Epoch: 1, Level: entry.Level,
		ArchivedEnd: min(base.Through+1, base.Mark), NextOffset: base.Next, Row: catalog.EncodeStream(stream),
	}
	in := &inspection{manifest: m, rebuild: true, stateLost: current == nil}
	if in.audit, err = store.AuditSegments(ctx, m, inheritance(row)); err != nil {
		return nil, err
	}
	last := in.audit.LastIntact()
	if current == nil {
		if current, in.stateLost, err = a.survivingState(ctx, row, last); err != nil {
			return nil, err
		}
	}
	var lastTime meta.Micros
	if last != nil {
		lastTime = last.LastTime
	}
	setState(m, replica.SalvageState(current, m.ArchivedEnd-1, base.Mark, base.Next, lastTime))
	m.Epoch = m.Vector[0].Epoch
	return in, nil
}

// survivingState returns the latest of the states in a segment, in a slice and in the newest
// manifest before the row's base, or nil if there is none. Outdated is false if it is the base's own.
func (a *Archiver) survivingState(ctx context.Context, row catalog.ShardRow, last *meta.SegmentRef) (_ *replica.State, outdated bool, err error) {
	store, base := a.opts.Store, ManifestID(row.Base)
	var end meta.LSN
	slice, state, err := store.SliceState(ctx, row.ID, base)
	if err != nil {
		return nil, false, err
	}
	if outdated = slice == nil || slice.Mark != base.Mark; slice != nil {
		end = slice.NextLSN
	}
	m, err := store.Newest(ctx, row.ID, base.Lineage, tiering.ManifestID{})
	if err != nil && !errors.Is(err, bucket.ErrNotExist) {
		return nil, false, err
	}
	if m != nil && m.Mark < base.Mark && m.ArchivedEnd > end {
		state, end = m.State, m.ArchivedEnd
	}
	if last != nil && last.NextLSN > end {
		later, err := store.SegmentState(ctx, last)
		if err != nil {
			return nil, false, err
		}
		if len(later) > 0 { // A segment that an undelete has made of slices may have none.
			state = later
		}
	}
	if len(state) == 0 {
		return nil, true, nil
	}
	decoded, err := replica.DecodeState(state)
	return decoded, outdated, err
}

// setState fills in the fields of a manifest that follow from the state at its end.
func setState(m *tiering.Manifest, state *replica.State) {
	vector := state.Vector()
	m.State, m.Vector = state.Encode(), vector[max(len(vector)-1, 0):]
	m.StartOffset, m.NextOffset = state.StartOffset(), state.NextOffset()
}

func inheritance(row catalog.ShardRow) tiering.Inheritance {
	return tiering.Inheritance{Lineage: row.Base.Lineage, Next: row.Base.Next}
}
