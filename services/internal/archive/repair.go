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

// A repair changes no stored format, and can be repeated after a stop at any point:
//
//  1. If the manifest that the shard goes on from is lost, it is rebuilt from the segments that
//     are left. Missing records get placeholders, so this step gives up none.
//  2. The leader trims the missing records that no intact record precedes.
//  3. An ordinary archive round writes a manifest without them.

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
	apply   bool // false for a dry run
}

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

// Repair lets a shard go on after objects were removed from the bucket. Unless apply is set, it
// only reports what it would do, and leaves a hibernating shard asleep. Where another broker
// leads the shard, the error is a [meta.NotLeader].
func (a *Archiver) Repair(ctx context.Context, id meta.ShardID, apply bool) (Repaired, error) {
	// In the wrong bucket, or in a directory that is not mounted, everything looks missing.
	if err := a.opts.Store.CheckClaim(ctx); errors.Is(err, meta.ErrForeign) {
		return Repaired{}, meta.Invalidf("nothing can be proven to be missing: %v; if the claim was removed too, restart a broker and follow its advice about --adopt-bucket", err)
	} else if err != nil {
		return Repaired{}, fmt.Errorf("nothing can be proven to be missing: %w", err)
	}
	row, err := a.opts.Catalog.Shard(ctx, id)
	if err != nil || row.State == catalog.ShardCreated {
		return Repaired{}, err
	}
	if row.State == catalog.ShardHibernating {
		in, err := a.inspectBase(ctx, row, nil)
		if err != nil {
			return Repaired{}, err
		}
		if r := in.report(in.manifest.StartOffset, row.Base.Next); !apply || !r.changes() {
			return r, nil
		}
	}
	s, err := a.opts.Host.Open(ctx, id)
	if err != nil {
		return Repaired{}, err
	}
	p := &repair{a: a, t: s.Tracker(), replica: s, id: id, apply: apply}
	if apply { // A rebuilt manifest may name objects that are queued for deletion.
		resume, err := a.opts.Collector.Suspend(ctx, id)
		if err != nil {
			return Repaired{}, err
		}
		defer resume()
	}
	var base Repaired
	if err := p.t.shard.Lead(ctx); err != nil {
		if base, err = p.rebuildBase(ctx, err); err != nil || !apply {
			return base, err
		}
	}
	r, err := p.run(ctx)
	r.ManifestRebuilt, r.StateLost, r.Applied = r.ManifestRebuilt || base.ManifestRebuilt, r.StateLost || base.StateLost, r.Applied || base.Applied
	if err != nil || !r.Applied {
		return r, err
	}
	a.opts.Logger.Warn("shard repaired at an operator's request", "shard", id.String(), "records given up", r.GivenUp.Next-r.GivenUp.First,
		"first offset", r.Start, "manifest rebuilt", r.ManifestRebuilt, "state lost", r.StateLost, "gaps", len(r.Gaps))
	return r, p.finish(ctx, r.Gaps)
}

// rebuildBase rebuilds the manifest of the row's base, if its loss is why the shard has no
// leader, and leads the shard. Otherwise it returns that error.
func (p *repair) rebuildBase(ctx context.Context, noLeader error) (Repaired, error) {
	a := p.a
	row, err := a.opts.Catalog.Shard(ctx, p.id)
	if err != nil || ledElsewhere(noLeader) || row.Leader != a.opts.Self || row.Base.IsZero() {
		return Repaired{}, noLeader
	}
	if _, err := a.Base(ctx, row); !errors.As(err, new(*lossError)) {
		return Repaired{}, noLeader
	}
	in, err := a.inspectBase(ctx, row, p.replica.StateAfter(row))
	if err != nil {
		return Repaired{}, err
	}
	if !p.apply {
		return in.report(in.manifest.StartOffset, row.Base.Next), nil
	}
	if _, err := p.rebuild(ctx, in); err != nil {
		return Repaired{}, err
	}
	a.opts.Logger.Warn("a shard's base manifest was rebuilt", "shard", p.id.String(), "state lost", in.stateLost)
	// Another leader could not tell the operator what was lost.
	return Repaired{ManifestRebuilt: true, StateLost: in.stateLost, Applied: true}, p.replica.Reclaim(ctx)
}

// run inspects a shard that this broker leads and, with apply, takes the first two steps.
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
	if mark == 0 {
		return Repaired{Start: st.StartOffset, Next: st.Committed}, nil
	}
	in, err := p.inspect(ctx, row, mark, end)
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
	r := in.report(max(ends.Start, in.manifest.StartOffset), ends.Tail)
	if !p.apply || !r.changes() {
		return r, nil
	}
	if in.rebuild {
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
	return p.a.opts.Store.RebuildManifest(ctx, in.manifest, in.audit)
}

// finish has a new manifest written and updates what the broker knows to be lost.
func (p *repair) finish(ctx context.Context, gaps []tiering.OffsetRange) error {
	p.t.repaired()
	if _, err := p.t.Flush(ctx); err != nil {
		return fmt.Errorf("the repair is in the log, but not yet in the bucket: %w", err)
	}
	p.a.losses.forget(p.id)
	if len(gaps) > 0 {
		_ = p.t.confirmLoss(ctx, gaps[0].First)
	}
	return nil
}
