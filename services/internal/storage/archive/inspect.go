package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/storage/rebuild"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// readWhole is the size up to which every repair reads all records of a shard.
const readWhole = 64 << 20

// inspection is a manifest, or the outline of a lost one, and what the bucket has of it.
type inspection struct {
	manifest  *tiering.Manifest
	audit     *tiering.Audit
	cause     error // why the manifest is lost, or nil
	stateLost bool
	replace   []*tiering.Damage // the ranges that get a new segment

	interrupted bool // an earlier repair has rebuilt the manifest, and no mark has followed
}

// rebuilds reports whether the manifest has to be written again.
func (in *inspection) rebuilds() bool { return in.cause != nil || in.audit.Relisted || in.interrupted }

// lostObject reports whether an error says that an object of the shard is missing or corrupt.
func lostObject(err error) bool {
	_, corrupt := errors.AsType[*tiering.DamagedError](err)
	return corrupt && !derivable(err) || errors.Is(err, bucket.ErrNotExist)
}

// judge decides the repair of a shard that holds the offsets from start to next.
func (p *repair) judge(ctx context.Context, in *inspection, start, next meta.Offset) (Repaired, error) {
	r := Repaired{ManifestRebuilt: in.rebuilds(), StateLost: in.stateLost, Start: start, Next: next}
	r.why = "an object that lists its segments or holds its state is missing from the bucket"
	if lost, _ := corruption(p.id, in.cause); lost != nil {
		r.why = lost.what()
	} else if in.cause != nil {
		if lost, _ := p.a.losses.missingUnder(ctx, p.id, in.manifest.ID()); lost != nil {
			r.why = lost.what()
		}
	}
	all, err := p.findDamage(ctx, in, start)
	for i := range all {
		d, gaps := &all[i], all[i].Lost
		if len(r.Gaps) == 0 && !in.stateLost {
			r.at, r.why = d.First, "the objects of some of its records are missing from the bucket"
			if d.Key != "" {
				r.why = fmt.Sprintf("object %s is missing or damaged", d.Key)
			}
		}
		if len(gaps) > 0 && gaps[0].First == start {
			r.GivenUp, r.Start, gaps = gaps[0], gaps[0].Next, gaps[1:]
		}
		if d.Next > r.Start && (len(gaps) == 0 || p.GiveUpGaps) {
			in.replace, r.GapsGivenUp = append(in.replace, d), r.GapsGivenUp || len(gaps) > 0
			r.Rewritten += uint64(d.Next-d.First) - tiering.CountOffsets(d.Lost)
		} else {
			gaps = slices.DeleteFunc(d.Unreadable, func(gap tiering.OffsetRange) bool { return gap.Next <= r.Start })
		}
		r.Gaps = append(r.Gaps, gaps...)
	}
	return r, err
}

// toRead returns the offsets that are read: all of a small shard, and otherwise the one at which damage was met.
func (p *repair) toRead(ctx context.Context, in *inspection, start meta.Offset) tiering.OffsetRange {
	var size int64
	for i := range in.audit.Segments {
		size += in.audit.Segments[i].Size
	}
	entries, _ := p.salvager.Store().PackIndex().Slices(ctx, p.id) // They are in memory.
	for i := range entries {
		size += entries[i].BodyLen()
	}
	if p.Deep || size <= readWhole {
		return tiering.OffsetRange{Next: in.manifest.NextOffset}
	}
	at := max(p.note.Offset, start)
	return tiering.OffsetRange{First: at, Next: at + 1}
}

// search tells the salvager which slices and segments may belong to the shard.
func (p *repair) search(ctx context.Context, row catalog.ShardRow) error {
	timeline, err := p.a.opts.Catalog.Timelines().Get(ctx, row)
	if err != nil {
		return err
	}
	p.salvager.Follow(map[meta.ShardID]meta.Timeline{row.ID: timeline})
	return p.salvager.SearchAllPacks(ctx, p.id)
}

// inspect audits the manifest of the mark that the log relies on. Its range ends at end.
func (p *repair) inspect(ctx context.Context, row catalog.ShardRow, mark, end meta.LSN) (*inspection, error) {
	if err := p.search(ctx, row); err != nil {
		return nil, err
	}
	store := p.salvager.Store()
	v, cached := p.t.shard.Replica(), p.t.cachedManifest()
	child := replica.MarkRef{LSN: v.Commit + 1, Parent: mark}
	if len(v.Pending) > 0 {
		child = v.Pending[0]
	}
	m, cause := p.t.loadParent(ctx, child, nil)
	interrupted := false
	if cause == nil && m.Derived && len(v.Pending) == 0 { // It may have come from the log alone.
		var stored *tiering.Manifest
		stored, cause = store.LoadManifest(ctx, p.id, m.ID())
		m = cmp.Or(stored, m)
		interrupted = !m.Derived // A repair has stored it, and the log's next mark would not continue that.
	}
	if cause != nil && !lostObject(cause) {
		return nil, p.a.losses.ExplainRead(ctx, p.id, 0, cause)
	}
	if m == nil && cached != nil && cached.Mark == mark {
		m = cached
	}
	if m != nil {
		audit, err := store.Auditor().CheckManifest(ctx, m, tiering.Inheritance{})
		return &inspection{manifest: m, audit: audit, cause: cause, interrupted: interrupted}, err
	}
	if v.Start <= mark && mark <= v.Commit {
		head, payload, err := p.t.log().readMark(ctx, mark)
		if err == nil && payload.End == end {
			return p.inspectMark(ctx, row, head, &payload, cause)
		} else if mark != row.Base.Mark {
			return nil, cmp.Or(err, meta.Errorf(meta.ErrCorrupt, "shard %s: the mark at LSN %d ends at LSN %d, want %d", p.id, mark, payload.End, end))
		}
	}
	if mark != row.Base.Mark {
		return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: this replica does not have the mark at LSN %d: move the shard's leader and try again", p.id, mark)
	}
	return p.inspectBase(ctx, row, p.replica.StateAfter(row))
}

// inspectMark outlines a lost manifest from its mark, which has all of it but the segments.
func (p *repair) inspectMark(ctx context.Context, row catalog.ShardRow, head entry.Header, payload *entry.MarkPayload, cause error) (*inspection, error) {
	state, err := replica.DecodeState(payload.State)
	if err != nil {
		return nil, err
	}
	m := &tiering.Manifest{Shard: p.id, Lineage: row.Lineage, Mark: head.LSN, Epoch: head.Epoch, Level: payload.Level, ArchivedEnd: payload.End, Row: payload.Row}
	if head.LSN == row.Base.Mark && head.Lineage <= row.Base.Lineage {
		m.Lineage = row.Base.Lineage
	}
	rebuild.SetState(m, state)
	audit, err := p.salvager.Store().Auditor().CheckSegments(ctx, m, tiering.Inheritance{})
	return &inspection{manifest: m, audit: audit, cause: cause}, err
}

// inspectBase audits the manifest of a row's base. If that is lost, the shard's state is made
// from current, or if that is nil from the newest state that the bucket still has.
func (p *repair) inspectBase(ctx context.Context, row catalog.ShardRow, current *replica.State) (*inspection, error) {
	if err := p.search(ctx, row); err != nil {
		return nil, err
	}
	store, base := p.salvager.Store(), row.Base
	m, cause := store.LoadManifest(ctx, row.ID, ManifestID(base))
	if cause == nil {
		audit, err := store.Auditor().CheckManifest(ctx, m, tiering.Inheritance{})
		return &inspection{manifest: m, audit: audit}, err
	} else if !lostObject(cause) {
		return nil, cause
	}
	stream, _, err := p.a.opts.Host.ReadStream(ctx, row.ID.Stream)
	if err != nil {
		return nil, err
	}
	o, audit, err := rebuild.Manifest(ctx, p.salvager, rebuild.Request{Shard: row.ID, History: tiering.History{Through: ManifestID(base)}, End: base, State: current})
	if err != nil {
		return nil, err
	}
	o.Row = catalog.EncodeStream(stream)
	return &inspection{manifest: &o.Manifest, audit: audit, cause: cause, stateLost: current == nil && !o.HasStateOf(ManifestID(base), base.Through)}, nil
}
