package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// examine returns a shard's manifest with its state, or nil if it has none. Unless the chosen mark is known
// to be sound, it asks for every object, puts the shard together again if that helps, and records the losses.
func (p *Plan) examine(ctx context.Context, sh *Shard, history tiering.History, sound bool) (m *tiering.Manifest, err error) {
	var cause error // why the chosen mark cannot be read
	if !sh.chosen.IsZero() {
		if m, cause = p.store.LoadManifest(ctx, sh.id, sh.chosen); cause != nil && !damaged(cause) {
			return nil, cause
		}
	}
	if sound && cause == nil {
		return m, nil
	}
	var audit *tiering.Audit
	if m != nil {
		if audit, err = p.store.AuditManifest(ctx, m, tiering.Inheritance{}); err != nil {
			return nil, err
		}
	}
	if m == nil || history.Through != sh.chosen || len(audit.Lost(m.StartOffset)) > 0 {
		outline, found, err := p.rebuild(ctx, sh, history)
		if err != nil {
			return nil, err
		}
		if cause != nil {
			sh.reportLostMark(outline, p.explain(sh, cause))
		}
		if outline != nil && (m == nil || better(&outline.Manifest, found, m, audit)) {
			m, audit = &outline.Manifest, found
		}
	}
	if m == nil {
		sh.PastShard = tiering.PastShard{}
		return nil, nil
	}
	if audit.Relisted {
		m = audit.Relist(m)
		sh.changed = m
		sh.notice = "its manifest is rebuilt from its segments and slices"
	}
	if sh.PastShard, _, err = p.salvager.Measure(ctx, m); err != nil {
		return nil, err
	}
	return m, p.findDamage(ctx, sh, m, audit)
}

// better reports whether the first manifest reaches further than the second, or as far with fewer losses.
func better(a *tiering.Manifest, ofA *tiering.Audit, b *tiering.Manifest, ofB *tiering.Audit) bool {
	return a.NextOffset > b.NextOffset ||
		a.ArchivedEnd == b.ArchivedEnd && tiering.CountOffsets(ofA.Lost(a.StartOffset)) < tiering.CountOffsets(ofB.Lost(b.StartOffset))
}

// rebuild makes a manifest of whatever is readable in a history. It returns nil if nothing is.
func (p *Plan) rebuild(ctx context.Context, sh *Shard, history tiering.History) (*tiering.Outline, *tiering.Audit, error) {
	o, err := p.salvager.Outline(ctx, sh.id, history)
	if err != nil || o == nil {
		return nil, nil, err
	}
	var state *replica.State
	if o.State != nil {
		if state, err = replica.DecodeState(o.State); err != nil {
			return nil, nil, err
		}
	}
	o.Mark = max(o.Mark, o.ArchivedEnd)
	state = replica.SalvageState(state, o.ArchivedEnd-1, o.Mark, o.NextOffset, o.LastTime)
	if o.TrimUnproven {
		state.ForgetTrims()
	}
	state.TrimTo(o.StartOffset)
	setState(&o.Manifest, state)
	audit, err := p.salvager.Audit(ctx, o)
	return o, audit, err
}

// setState fills in the fields of a manifest that follow from the state at its end.
func setState(m *tiering.Manifest, state *replica.State) {
	vector := state.Vector()
	m.State, m.Vector = state.Encode(), vector[len(vector)-1:]
	m.StartOffset, m.NextOffset, m.Epoch = state.StartOffset(), state.NextOffset(), max(m.Epoch, m.Vector[0].Epoch)
}

// explain describes why the chosen mark cannot be read. It names a manifest only if the mark had one.
func (p *Plan) explain(sh *Shard, cause error) string {
	if damage, ok := errors.AsType[*tiering.DamagedError](cause); ok {
		return fmt.Sprintf("object %s is damaged", damage.Key)
	}
	slice := plan.State(p.slicesOf(sh.id), pack.MarkID(sh.chosen))
	switch {
	case p.Archive.Packs == nil:
		return fmt.Sprintf("manifest %s is missing", tiering.ManifestKey(sh.id, sh.chosen))
	case slice == nil:
		return fmt.Sprintf("archive mark %d of lineage %s has neither a slice nor a manifest", sh.chosen.Mark, meta.Hex(sh.chosen.Lineage))
	}
	return fmt.Sprintf("pack %s is missing or truncated", slice.Pack)
}

// reportLostMark records what the chosen mark had and an outline, which may be nil, lacks.
func (sh *Shard) reportLostMark(o *tiering.Outline, why string) {
	o = cmp.Or(o, new(tiering.Outline))
	named := markOf(sh.expected) == sh.chosen
	base := catalog.Base{Lineage: sh.chosen.Lineage, Mark: sh.chosen.Mark}
	if named {
		base = sh.expected
	}
	loss := tiering.Loss{Shard: sh.id}
	switch {
	case o.HasStateOf(sh.chosen, base.Through):
		return
	case named && o.NextOffset >= base.Next, o.ID() == sh.chosen:
		loss.Why = why + ", so its latest fence, producer sequences, group positions, trims and outcomes of transactions may be lost"
	default:
		loss.Why = fmt.Sprintf("%s, so the shard can only continue at offset %d", why, o.NextOffset)
	}
	sh.losses = append(sh.losses, loss)
}

// findDamage records the offsets of a manifest that cannot be read.
func (p *Plan) findDamage(ctx context.Context, sh *Shard, m *tiering.Manifest, audit *tiering.Audit) error {
	var read tiering.OffsetRange
	if sh.read {
		read.Next = m.NextOffset
	}
	all, err := p.salvager.FindDamage(ctx, m, audit, m.StartOffset, read)
	for _, d := range all {
		why := "no pack holds these records, and no segment"
		if d.Key != "" {
			why = fmt.Sprintf("object %s is missing or damaged", d.Key)
		}
		note := &catalog.Damage{Shard: sh.id, Offset: d.First, State: catalog.DamageSuspected, Why: why}
		sh.damage = cmp.Or(sh.damage, note)
		if len(d.Unreadable) == 0 {
			sh.notice = why + ", but all of its records can be read"
		}
		for _, r := range d.Unreadable {
			sh.losses = append(sh.losses, tiering.Loss{Shard: sh.id, Offsets: r, Why: why})
		}
		sh.Unreadable += tiering.CountOffsets(d.Unreadable)
	}
	return err
}

// Damage returns a note for each shard that needs a repair in the cluster that continues from the plan.
func (p *Plan) Damage() (notes []catalog.Damage) {
	for _, sh := range p.Shards() {
		if sh.damage != nil {
			notes = append(notes, *sh.damage)
		}
	}
	return notes
}

// Suspects returns a note for each shard that may need a repair in the cluster that owns the bucket.
func (p *Plan) Suspects() []catalog.Damage {
	notes := p.Damage()
	for _, sh := range p.Shards() {
		why := sh.notice
		if len(sh.losses) > 0 {
			why = sh.losses[0].Why
		}
		if sh.damage == nil && why != "" {
			notes = append(notes, catalog.Damage{Shard: sh.id, State: catalog.DamageSuspected, Why: why})
		}
	}
	return notes
}
