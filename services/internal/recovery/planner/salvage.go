package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/storage/rebuild"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// examine returns a shard's manifest with its state, or nil if it has none. Unless the chosen mark is known
// to be sound, it asks for every object, puts the shard together again if that helps, and records the losses.
func (c *checker) examine(ctx context.Context, sh *Shard, history tiering.History, sound bool) (m *tiering.Manifest, err error) {
	var cause error // why the chosen mark cannot be read
	if !sh.Chosen.IsZero() {
		if m, cause = c.store.LoadManifest(ctx, sh.Of, sh.Chosen); cause != nil && !damaged(cause) {
			return nil, cause
		}
	}
	if sound && cause == nil {
		return m, nil
	}
	var audit *tiering.Audit
	if m != nil {
		if audit, err = c.store.Auditor().CheckManifest(ctx, m, tiering.Inheritance{}); err != nil {
			return nil, err
		}
	}
	if m == nil || history.Through != sh.Chosen || len(audit.Lost(m.StartOffset)) > 0 {
		outline, found, err := rebuild.Manifest(ctx, c.salvager, rebuild.Request{Shard: sh.Of, History: history})
		if err != nil {
			return nil, err
		}
		if cause != nil {
			sh.reportLostMark(outline, c.explain(sh, cause))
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
		sh.Changed = m
		sh.Notice = "its manifest is rebuilt from its segments and slices"
	}
	if sh.PastShard, _, err = c.salvager.Measure(ctx, m); err != nil {
		return nil, err
	}
	return m, c.findDamage(ctx, sh, m, audit)
}

// better reports whether the first manifest reaches further than the second, or as far with fewer losses.
func better(a *tiering.Manifest, ofA *tiering.Audit, b *tiering.Manifest, ofB *tiering.Audit) bool {
	return a.NextOffset > b.NextOffset ||
		a.ArchivedEnd == b.ArchivedEnd && tiering.CountOffsets(ofA.Lost(a.StartOffset)) < tiering.CountOffsets(ofB.Lost(b.StartOffset))
}

// explain describes why the chosen mark cannot be read. It names a manifest only if the mark had one.
func (c *checker) explain(sh *Shard, cause error) string {
	if damage, ok := errors.AsType[*tiering.DamagedError](cause); ok {
		return fmt.Sprintf("object %s is damaged", damage.Key)
	}
	slice := plan.State(sh.Entries, pack.MarkID(sh.Chosen))
	switch {
	case c.Packs == nil:
		return fmt.Sprintf("manifest %s is missing", tiering.ManifestKey(sh.Of, sh.Chosen))
	case slice == nil:
		return fmt.Sprintf("archive mark %d of lineage %s has neither a slice nor a manifest", sh.Chosen.Mark, meta.Hex(sh.Chosen.Lineage))
	}
	return fmt.Sprintf("pack %s is missing or truncated", slice.Pack)
}

// reportLostMark records what the chosen mark had and an outline, which may be nil, lacks.
func (sh *Shard) reportLostMark(o *tiering.Outline, why string) {
	o = cmp.Or(o, new(tiering.Outline))
	named := markOf(sh.expected) == sh.Chosen
	base := catalog.Base{Lineage: sh.Chosen.Lineage, Mark: sh.Chosen.Mark}
	if named {
		base = sh.expected
	}
	loss := tiering.Loss{Shard: sh.Of}
	switch {
	case o.HasStateOf(sh.Chosen, base.Through):
		return
	case named && o.NextOffset >= base.Next, o.ID() == sh.Chosen:
		loss.Why = why + ", so its latest fence, producer sequences, group positions, trims and outcomes of transactions may be lost"
	default:
		loss.Why = fmt.Sprintf("%s, so the shard can only continue at offset %d", why, o.NextOffset)
	}
	sh.Losses = append(sh.Losses, loss)
}

// findDamage records the offsets of a manifest that cannot be read.
func (c *checker) findDamage(ctx context.Context, sh *Shard, m *tiering.Manifest, audit *tiering.Audit) error {
	var read tiering.OffsetRange
	if sh.Read {
		read.Next = m.NextOffset
	}
	all, err := c.salvager.FindDamage(ctx, m, audit, m.StartOffset, read)
	for _, d := range all {
		why := "no pack holds these records, and no segment"
		if d.Key != "" {
			why = fmt.Sprintf("object %s is missing or damaged", d.Key)
		}
		note := &catalog.Damage{Shard: sh.Of, Offset: d.First, State: catalog.DamageSuspected, Why: why}
		sh.Damage = cmp.Or(sh.Damage, note)
		if len(d.Unreadable) == 0 {
			sh.Notice = why + ", but all of its records can be read"
		}
		for _, r := range d.Unreadable {
			sh.Losses = append(sh.Losses, tiering.Loss{Shard: sh.Of, Offsets: r, Why: why})
		}
		sh.Unreadable += tiering.CountOffsets(d.Unreadable)
	}
	return err
}
