package archive

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
)

// A repair can be repeated after a stop at any point:
//
//  1. If the manifest that the shard goes on from is lost, it is rebuilt from the segments that
//     are left. Missing records get placeholders, so this step gives up none.
//  2. Each damaged range gets a new segment with the records that any object still has. If some are
//     lost, that needs the operator's word. Readers skip them as they do the gaps of a compaction.
//  3. The leader trims the missing records that no intact record precedes.
//  4. An ordinary archive round writes a manifest without them.

// repairAttempts bounds how often a repair begins again because the compactor has moved the shard's slices.
const repairAttempts = 3

// Repairable is a shard with the operations that only a repair needs.
type Repairable interface {
	// Tracker returns the shard's tracker.
	Tracker() *Tracker
	// StateAfter returns the replica's state if it includes all of the row's base, or nil.
	StateAfter(row catalog.ShardRow) *replica.State
	// Reclaim makes the replica the leader, even if the leadership has moved to another broker.
	Reclaim(ctx context.Context) error
}

// repair is the repair of a shard that this broker holds.
type repair struct {
	a       *Archiver
	t       *Tracker
	replica Repairable
	id      meta.ShardID
	RepairOptions
	salvager *tiering.Salvager
	note     catalog.Damage
}

// RepairOptions say what a repair may do. The zero value only reports.
type RepairOptions struct {
	Apply bool
	// GiveUpGaps also gives up lost records that follow intact ones.
	GiveUpGaps bool
	// Deep reads every record, however large the shard is.
	Deep bool

	lossless bool // Nothing is applied if anything would be lost.
}

// Repaired says what a repair has done, or would do.
type Repaired struct {
	GivenUp         tiering.OffsetRange   // the oldest records, which are missing; zero for none
	Gaps            []tiering.OffsetRange // missing records after intact ones
	GapsGivenUp     bool                  // readers skip the gaps; otherwise those stay unreadable
	Rewritten       uint64                // how many offsets of damaged objects are saved in new ones
	ManifestRebuilt bool
	// StateLost is true if the lost manifest had the only current fence token, producer
	// sequences, group positions and start offset.
	StateLost   bool
	Start, Next meta.Offset // after the repair
	Applied     bool

	why string      // describes the damage
	at  meta.Offset // where it is
}

func (r *Repaired) changes() bool {
	return r.ManifestRebuilt || r.GivenUp != tiering.OffsetRange{} || r.GapsGivenUp || r.Rewritten > 0
}

// applies reports whether a repair is to be carried out.
func (p *repair) applies(r Repaired) bool {
	loses := r.StateLost || r.GivenUp != tiering.OffsetRange{} || len(r.Gaps) > 0
	return p.Apply && r.changes() && (!p.lossless || !loses)
}

// Repair lets a shard go on after objects were removed from the bucket. Unless apply is set, it
// only reports what it would do, and leaves a hibernating shard asleep. Where another broker
// leads the shard, the error is a [meta.NotLeader].
func (a *Archiver) Repair(ctx context.Context, id meta.ShardID, apply bool) (Repaired, error) {
	return a.RepairWith(ctx, id, RepairOptions{Apply: apply})
}

// RepairWith is [Archiver.Repair] with options. It records in the catalog what damage is left.
func (a *Archiver) RepairWith(ctx context.Context, id meta.ShardID, o RepairOptions) (Repaired, error) {
	// In the wrong bucket, or in a directory that is not mounted, everything looks missing.
	if err := a.opts.Store.Ownership().CheckClaim(ctx); errors.Is(err, meta.ErrForeign) {
		return Repaired{}, meta.Invalidf("nothing can be proven to be missing: %v; if the claim was removed too, restart a broker and follow its advice about --adopt-bucket", err)
	} else if err != nil {
		return Repaired{}, fmt.Errorf("nothing can be proven to be missing: %w", err)
	}
	note, err := a.opts.Catalog.Damage().OfShard(ctx, id)
	if err != nil {
		return Repaired{}, err
	}
	p := &repair{a: a, id: id, RepairOptions: o, salvager: tiering.NewSalvager(a.opts.Store), note: note}
	defer p.salvager.Close()
	r, err := p.repair(ctx)
	for attempt := 1; errors.Is(err, tiering.ErrPacksMoved) && !r.Applied && attempt < repairAttempts; attempt++ {
		r, err = p.repair(ctx)
	}
	if err == nil {
		_ = a.updateNote(ctx, note, r) // Notes are also checked periodically.
	}
	if r.Applied && a.opts.Store.Ownership().HasPacks() {
		_ = a.opts.Catalog.Packs().RequestRound(ctx) // A scheduled round also drops the damaged slices.
	}
	r.why, r.at = "", 0
	return r, err
}

func (p *repair) repair(ctx context.Context) (Repaired, error) {
	a, id := p.a, p.id
	row, err := a.opts.Catalog.Shard(ctx, id)
	if err != nil || row.State == catalog.ShardCreated {
		return Repaired{}, err
	}
	if row.State == catalog.ShardHibernating {
		in, err := p.inspectBase(ctx, row, nil)
		if err != nil {
			return Repaired{}, err
		}
		if r, err := p.judge(ctx, in, in.manifest.StartOffset, row.Base.Next); err != nil || !p.applies(r) {
			return r, err
		}
	}
	s, err := a.opts.Host.Open(ctx, id)
	if err != nil {
		return Repaired{}, err
	}
	p.t, p.replica = s.Tracker(), s
	if p.Apply { // A rebuilt manifest may name objects that are queued for deletion.
		resume, err := a.opts.Collector.Suspend(ctx, id)
		if err != nil {
			return Repaired{}, err
		}
		defer resume()
	}
	var base Repaired
	if err := p.t.shard.Lead(ctx); err != nil {
		if base, err = p.rebuildBase(ctx, err); err != nil || !base.Applied {
			return base, err
		}
	}
	r, err := p.run(ctx)
	r.ManifestRebuilt, r.StateLost, r.Applied = r.ManifestRebuilt || base.ManifestRebuilt, r.StateLost || base.StateLost, r.Applied || base.Applied
	if err != nil || !r.Applied {
		return r, err
	}
	a.opts.Logger.Warn("shard repaired", "shard", id.String(), "at an operator's request", !p.lossless, "records given up", r.GivenUp.Next-r.GivenUp.First,
		"first offset", r.Start, "manifest rebuilt", r.ManifestRebuilt, "state lost", r.StateLost, "gaps", len(r.Gaps))
	return r, p.finish(ctx, r)
}

// rebuildBase rebuilds the manifest of the row's base, if its loss is why the shard has no
// leader, and leads the shard. Otherwise it returns that error.
func (p *repair) rebuildBase(ctx context.Context, noLeader error) (Repaired, error) {
	a := p.a
	row, err := a.opts.Catalog.Shard(ctx, p.id)
	if err != nil || ledElsewhere(noLeader) || row.Leader != a.opts.Self || row.Base.IsZero() {
		return Repaired{}, noLeader
	}
	if _, err := a.Base(ctx, row); !errors.As(err, new(*lossError)) && !lostObject(err) {
		return Repaired{}, noLeader
	}
	in, err := p.inspectBase(ctx, row, p.replica.StateAfter(row))
	if err != nil {
		return Repaired{}, err
	}
	if r, err := p.judge(ctx, in, in.manifest.StartOffset, row.Base.Next); err != nil || !p.applies(r) {
		return r, err
	}
	if _, err := p.rebuild(ctx, in); err != nil {
		return Repaired{}, err
	}
	a.opts.Logger.Warn("a shard's base manifest was rebuilt", "shard", p.id.String(), "state lost", in.stateLost)
	// Another leader could not tell the operator what was lost.
	return Repaired{ManifestRebuilt: true, StateLost: in.stateLost, Applied: true}, p.replica.Reclaim(ctx)
}

// run inspects a shard that this broker leads and, with apply, takes the first three steps.
func (p *repair) run(ctx context.Context) (Repaired, error) {
	resume, err := p.t.pauseRounds(ctx)
	if err != nil {
		return Repaired{}, err
	}
	defer resume()
	row, err := p.a.opts.Catalog.Shard(ctx, p.id)
	if err != nil {
		return Repaired{}, err
	}
	epoch, st := p.t.shard.Replica().Epoch, p.t.shard.Status()
	mark, end := st.ConfirmedMark, st.Droppable
	var in *inspection
	base, err := p.t.baseToAdopt(ctx)
	if base != nil || lostObject(err) { // The objects of the log's mark may have been collected.
		in, err = p.inspectBase(ctx, row, p.replica.StateAfter(row))
	} else if err == nil && mark == 0 {
		return Repaired{Start: st.StartOffset, Next: st.Committed}, nil
	} else if err == nil {
		in, err = p.inspect(ctx, row, mark, end)
	}
	if err != nil {
		return Repaired{}, err
	}
	r, err := p.judge(ctx, in, max(st.StartOffset, in.manifest.StartOffset), st.Committed)
	if err != nil {
		return Repaired{}, err
	}
	// Another leader may have retired and deleted objects while they were inspected.
	ends, err := p.t.shard.Propose(ctx, &replica.Propose{Kind: replica.CheckTail}, 0)
	if err != nil {
		return Repaired{}, err
	}
	if now := p.t.shard.Status(); now.ConfirmedMark != mark || now.Row.Epoch != row.Epoch || epoch != row.Epoch {
		return Repaired{}, meta.Errorf(meta.ErrConflict, "shard %s changed while it was inspected: try again", p.id)
	}
	r.Start, r.Next = max(r.Start, ends.Start), ends.Tail
	if !p.applies(r) {
		return r, nil
	}
	for _, d := range in.replace {
		if err := p.salvager.Replace(ctx, in.manifest, in.audit, d); err != nil {
			return Repaired{}, err
		}
	}
	if in.rebuilds() {
		m, err := p.rebuild(ctx, in)
		if err != nil {
			return Repaired{}, err
		}
		p.t.cacheManifest(m)
	}
	if _, err := p.t.shard.Propose(ctx, &replica.Propose{Kind: replica.ProposeTrim, Start: r.Start}, trimBytes); err != nil {
		return Repaired{}, err
	}
	r.Applied = true
	return r, nil
}

// rebuild writes an inspected manifest again, and keeps the shard's next mark from being a slice.
func (p *repair) rebuild(ctx context.Context, in *inspection) (*tiering.Manifest, error) {
	p.t.setFlags(flagOwesManifest, true)
	return p.a.opts.Store.Mender().RebuildManifest(ctx, in.manifest, in.audit)
}

// finish has a new manifest written and updates what the broker knows to be lost.
func (p *repair) finish(ctx context.Context, r Repaired) error {
	p.t.repaired()
	if _, err := p.t.Flush(ctx); err != nil {
		return fmt.Errorf("the repair is in the log, but not yet in the bucket: %w", err)
	}
	p.a.losses.forget(p.id)
	if len(r.Gaps) > 0 && !r.GapsGivenUp {
		_ = p.t.confirmLoss(ctx, r.Gaps[0].First)
	}
	return nil
}
