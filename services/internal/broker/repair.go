package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// A repair changes no stored format, and can be repeated after a stop at any point:
//
//  1. If the manifest that the shard goes on from is lost, it is rebuilt from the segments that
//     are left. Missing records get placeholders, so this step gives up none.
//  2. The leader trims the missing records that no intact record precedes.
//  3. An ordinary archive round writes a manifest without them.

// Repaired says what a repair has done, or would do.
type Repaired struct {
	GivenUp         tiering.OffsetRange   // the oldest records, which are missing; zero for none
	Gaps            []tiering.OffsetRange // missing records after intact ones; they stay unreadable
	ManifestRebuilt bool
	// StateLost is true if the lost manifest had the only current fence token, producer
	// sequences, group positions and start offset.
	StateLost   bool
	Start, Next meta.Offset // after the repair
	Applied     bool
}

func (r *Repaired) changes() bool { return r.ManifestRebuilt || r.GivenUp != tiering.OffsetRange{} }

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

// Repair lets a shard go on after objects were removed from the bucket. Unless apply is set, it
// only reports what it would do, and leaves a hibernating shard asleep. Where another broker
// leads the shard, the error is a [meta.NotLeader].
func (b *Broker) Repair(ctx context.Context, id meta.ShardID, apply bool) (Repaired, error) {
	// In the wrong bucket, or in a directory that is not mounted, everything looks missing.
	if err := b.opts.Store.CheckClaim(ctx); errors.Is(err, meta.ErrForeign) {
		return Repaired{}, meta.Invalidf("nothing can be proven to be missing: %v; if the claim was removed too, restart a broker and follow its advice about --adopt-bucket", err)
	} else if err != nil {
		return Repaired{}, fmt.Errorf("nothing can be proven to be missing: %w", err)
	}
	row, err := b.opts.Catalog.Shard(ctx, id)
	if err != nil || row.State == catalog.ShardCreated {
		return Repaired{}, err
	}
	if row.State == catalog.ShardHibernating {
		in, err := b.inspectBase(ctx, row, nil)
		if err != nil {
			return Repaired{}, err
		}
		if r := in.report(in.manifest.StartOffset, row.Base.Next); !apply || !r.changes() {
			return r, nil
		}
	}
	s, err := b.shard(ctx, id)
	if err != nil {
		return Repaired{}, err
	}
	if apply { // A rebuilt manifest may name objects that are queued for deletion.
		resume, err := b.gc.Suspend(ctx, id)
		if err != nil {
			return Repaired{}, err
		}
		defer resume()
	}
	var base Repaired
	if err := s.lead(ctx); err != nil {
		if base, err = s.repairBase(ctx, err, apply); err != nil || !apply {
			return base, err
		}
	}
	r, err := s.repair(ctx, apply)
	r.ManifestRebuilt, r.StateLost, r.Applied = r.ManifestRebuilt || base.ManifestRebuilt, r.StateLost || base.StateLost, r.Applied || base.Applied
	if err != nil || !r.Applied {
		return r, err
	}
	b.opts.Logger.Warn("shard repaired at an operator's request", "shard", id.String(), "records given up", r.GivenUp.Next-r.GivenUp.First,
		"first offset", r.Start, "manifest rebuilt", r.ManifestRebuilt, "state lost", r.StateLost, "gaps", len(r.Gaps))
	return r, s.finishRepair(ctx, r.Gaps)
}

// repairBase rebuilds the manifest of the row's base, if its loss is why the shard has no
// leader, and leads the shard. Otherwise it returns that error.
func (s *shard) repairBase(ctx context.Context, noLeader error, apply bool) (Repaired, error) {
	b := s.b
	row, err := b.opts.Catalog.Shard(ctx, s.id)
	if err != nil || elsewhere(noLeader) || row.Leader != b.self || row.Base.IsZero() {
		return Repaired{}, noLeader
	}
	if _, err := b.base(ctx, row); !errors.As(err, new(*lossError)) {
		return Repaired{}, noLeader
	}
	in, err := b.inspectBase(ctx, row, s.stateAfter(row))
	if err != nil {
		return Repaired{}, err
	}
	if !apply {
		return in.report(in.manifest.StartOffset, row.Base.Next), nil
	}
	if _, err := b.opts.Store.RebuildManifest(ctx, in.manifest, in.audit); err != nil {
		return Repaired{}, err
	}
	b.opts.Logger.Warn("the manifest that a shard goes on from was rebuilt", "shard", s.id.String(), "state lost", in.stateLost)
	return Repaired{ManifestRebuilt: true, StateLost: in.stateLost, Applied: true}, s.leadAfterRebuild(ctx)
}

// leadAfterRebuild leads a shard whose base was rebuilt here. If the leadership has moved
// meanwhile, it is taken back: another leader could not tell the operator what was lost.
func (s *shard) leadAfterRebuild(ctx context.Context) (err error) {
	for range 3 { // An attempt that was under way may not have seen the manifest.
		if err = s.lead(ctx); err == nil {
			return nil
		}
		if !elsewhere(err) {
			continue
		}
		row, failed := s.b.opts.Catalog.Shard(ctx, s.id)
		if failed != nil || !slices.Contains(row.Members, s.b.self) {
			return err
		}
		_, _ = s.b.opts.Catalog.Grant(ctx, row, s.b.self, s.b.boot, nil) // The next attempt shows the outcome.
		s.mu.Lock()
		s.company().led = nil
		s.mu.Unlock()
	}
	return err
}

// stateAfter returns this replica's state if it includes all of the row's base, or nil.
func (s *shard) stateAfter(row catalog.ShardRow) *replica.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.durable.Lineage() != row.Lineage || s.durable.Commit() < row.Base.Through {
		return nil
	}
	state, _ := replica.DecodeState(s.durable.EncodeState())
	return state
}

// repair inspects a shard that this broker leads and, with apply, takes the first two steps.
func (s *shard) repair(ctx context.Context, apply bool) (Repaired, error) {
	resume, err := s.pauseArchiving(ctx)
	if err != nil {
		return Repaired{}, err
	}
	defer resume()
	row, err := s.b.opts.Catalog.Shard(ctx, s.id)
	if err != nil {
		return Repaired{}, err
	}
	s.mu.Lock()
	st := s.core().Status()
	mark, end := s.confirmedMark()
	s.mu.Unlock()
	if mark == 0 {
		return Repaired{Start: st.StartOffset, Next: st.Committed}, nil
	}
	in, err := s.inspect(ctx, row, mark, end)
	if err != nil {
		return Repaired{}, err
	}
	// Another leader may have retired and deleted objects while they were inspected.
	ends, err := s.b.CheckTail(ctx, s.id)
	if err != nil {
		return Repaired{}, err
	}
	s.mu.Lock()
	now, _ := s.confirmedMark()
	same := now == mark && s.row.Epoch == row.Epoch && st.Epoch == row.Epoch
	s.mu.Unlock()
	if !same {
		return Repaired{}, meta.Errorf(meta.ErrConflict, "shard %s changed while it was inspected: try again", s.id)
	}
	r := in.report(max(ends.Start, in.manifest.StartOffset), ends.Tail)
	if !apply || !r.changes() {
		return r, nil
	}
	if in.rebuild {
		m, err := s.b.opts.Store.RebuildManifest(ctx, in.manifest, in.audit)
		if err != nil {
			return Repaired{}, err
		}
		s.mu.Lock()
		s.tier.manifest = m
		s.mu.Unlock()
	}
	if _, _, err := s.command(ctx, &replica.Propose{Kind: replica.ProposeTrim, Start: r.Start}, 64); err != nil {
		return Repaired{}, err
	}
	r.Applied = true
	return r, nil
}

// pauseArchiving waits for the shard's round to end and books no other until resume is called.
// The manifest then stays the same, and garbage collection deletes nothing that it names.
func (s *shard) pauseArchiving(ctx context.Context) (resume func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tier.paused {
		return nil, meta.Errorf(meta.ErrConflict, "shard %s is being repaired by another request: try again", s.id)
	}
	for s.tier.paused = true; s.tier.busy; {
		s.mu.Unlock()
		pause(ctx, 10*time.Millisecond)
		s.mu.Lock()
		if ctx.Err() != nil {
			s.tier.paused = false
			return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: an upload has not ended in time: check the object store and try again", s.id)
		}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.tier.paused = false
		s.freshen()
	}, nil
}

// finishRepair has a new manifest written and updates what the broker knows to be lost.
func (s *shard) finishRepair(ctx context.Context, gaps []tiering.OffsetRange) error {
	s.mu.Lock()
	if !s.tier.busy {
		s.tier.round = nil // The cause of its failures is gone.
	}
	if s.tier.dirty == 0 {
		s.soil()
	}
	s.mu.Unlock()
	if _, err := s.flush(ctx); err != nil {
		return fmt.Errorf("the repair is in the log, but not yet in the bucket: %w", err)
	}
	s.b.losses.forget(s.id)
	if len(gaps) > 0 {
		_ = s.confirmLoss(ctx, gaps[0].First)
	}
	return nil
}

// inspect audits the manifest of the mark that the log relies on. Its range ends at end.
func (s *shard) inspect(ctx context.Context, row catalog.ShardRow, mark, end meta.LSN) (*inspection, error) {
	store := s.b.opts.Store
	s.mu.Lock()
	v, cached := s.durable.View(), s.tier.manifest
	child := replica.MarkRef{LSN: v.Commit + 1, Parent: mark}
	if pending := s.core().Marks(); len(pending) > 0 {
		child = pending[0]
	}
	s.mu.Unlock()
	m, err := s.loadParent(ctx, child, nil)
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
		head, p, err := s.readMark(ctx, mark)
		if err == nil && p.End == end {
			return s.inspectMark(ctx, row, head, &p)
		} else if mark != row.Base.Mark {
			return nil, cmp.Or(err, meta.Errorf(meta.ErrCorrupt, "shard %s: the mark at LSN %d ends at LSN %d, want %d", s.id, mark, p.End, end))
		}
	}
	if mark != row.Base.Mark {
		return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: this replica does not have the mark at LSN %d: move the shard's leader and try again", s.id, mark)
	}
	return s.b.inspectBase(ctx, row, s.stateAfter(row))
}

// inspectMark outlines a lost manifest from its mark, which has all of it but the segments.
func (s *shard) inspectMark(ctx context.Context, row catalog.ShardRow, head entry.Header, p *entry.MarkPayload) (*inspection, error) {
	state, err := replica.DecodeState(p.State)
	if err != nil {
		return nil, err
	}
	m := &tiering.Manifest{Shard: s.id, Lineage: row.Lineage, Mark: head.LSN, Epoch: head.Epoch, Level: p.Level, ArchivedEnd: p.End, Row: p.Row}
	if head.LSN == row.Base.Mark && head.Lineage <= row.Base.Lineage {
		m.Lineage = row.Base.Lineage
	}
	setState(m, state)
	audit, err := s.b.opts.Store.AuditSegments(ctx, m, inheritance(row))
	return &inspection{manifest: m, audit: audit, rebuild: true}, err
}

// inspectBase audits the manifest of a row's base. If that is lost, the shard's state is made
// from current, or if that is nil from the newest state that the bucket still has.
func (b *Broker) inspectBase(ctx context.Context, row catalog.ShardRow, current *replica.State) (*inspection, error) {
	store, base := b.opts.Store, row.Base
	m, err := store.LoadManifest(ctx, row.ID, manifestID(base))
	if err == nil {
		audit, err := store.AuditManifest(ctx, m, inheritance(row))
		if err != nil {
			return nil, err
		}
		return &inspection{manifest: m, audit: audit, rebuild: audit.Relisted}, nil
	} else if !errors.Is(err, bucket.ErrNotExist) {
		return nil, err
	}
	stream, err := b.readStream(ctx, row.ID.Stream)
	if err != nil {
		return nil, err
	}
	m = &tiering.Manifest{
		Shard: row.ID, Lineage: base.Lineage, Mark: base.Mark, Epoch: 1, Level: entry.Level,
		ArchivedEnd: min(base.Through+1, base.Mark), NextOffset: base.Next, Row: catalog.EncodeStream(stream.StreamRow),
	}
	in := &inspection{manifest: m, rebuild: true, stateLost: current == nil}
	if in.audit, err = store.AuditSegments(ctx, m, inheritance(row)); err != nil {
		return nil, err
	}
	last := in.audit.LastIntact()
	if current == nil {
		if current, err = b.survivingState(ctx, row, last); err != nil {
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

// survivingState returns the later of the states in a segment and in the newest manifest before
// the row's base, or nil if there is neither.
func (b *Broker) survivingState(ctx context.Context, row catalog.ShardRow, last *meta.SegmentRef) (*replica.State, error) {
	m, err := b.opts.Store.Newest(ctx, row.ID, row.Base.Lineage, tiering.ManifestID{})
	switch {
	case err != nil && !errors.Is(err, bucket.ErrNotExist):
		return nil, err
	case m != nil && m.Mark < row.Base.Mark && (last == nil || m.ArchivedEnd >= last.NextLSN):
		return replica.DecodeState(m.State)
	case last == nil:
		return nil, nil
	}
	state, err := b.opts.Store.SegmentState(ctx, last)
	if err != nil {
		return nil, err
	}
	return replica.DecodeState(state)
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
