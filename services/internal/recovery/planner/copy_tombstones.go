package planner

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/tiering"
)

// A copy has up to maxSingles tombstones as single objects, and otherwise batches of tombstoneBatch.
const maxSingles, tombstoneBatch = 64, 50_000

// tombstoneCopy stores tombstones in another bucket, except those that it has.
type tombstoneCopy struct {
	p      *Plan
	to     *tiering.Store
	deep   bool
	copies map[tiering.TombstoneFile]int // In the target.
	needed map[string]bool
}

func (p *Plan) newTombstoneCopy(ctx context.Context, to *tiering.Store, deep bool) (c *tombstoneCopy, err error) {
	c = &tombstoneCopy{p: p, to: to, deep: deep, needed: map[string]bool{}}
	if p.batched {
		c.copies, err = tiering.ListTombstoneFiles(ctx, to)
	}
	return c, err
}

// CopyTombstones stores the plan's tombstones in another bucket. It copies no later ones, which may cover the plan's
// streams. Needed reports which of the target's tombstone objects must stay.
func (p *Plan) CopyTombstones(ctx context.Context, to *tiering.Store, deep bool) (needed func(key string) bool, _ error) {
	c, err := p.newTombstoneCopy(ctx, to, deep)
	if err != nil {
		return nil, err
	}
	for _, f := range slices.Backward(p.folded.files) { // An interruption leaves no gap.
		err := c.putFile(ctx, f, p.folded.open[f])
		replaced := damaged(err) && slices.ContainsFunc(p.folded.files, func(later tiering.TombstoneFile) bool { return later.Replaces(f) })
		if err != nil && !replaced {
			return nil, err
		}
	}
	return func(key string) bool { return c.needed[key] || !p.batched || p.folded.lost }, c.putRecent(ctx, p.Deleted)
}

// copyTombstones stores those that must precede the records.
func (c *copier) copyTombstones(ctx context.Context) error {
	if !c.marks() {
		_, err := c.p.CopyTombstones(ctx, c.to, false)
		return err
	}
	// The target's current snapshot must not lose a stream before it gains the one that has replaced it.
	t, err := c.p.newTombstoneCopy(ctx, c.to, false)
	if err != nil {
		return err
	}
	return t.putRecent(ctx, c.p.dropped)
}

func (c *tombstoneCopy) putRecent(ctx context.Context, tombstones []meta.Tombstone) error {
	if !c.p.batched || len(tombstones) <= maxSingles {
		for _, t := range tombstones {
			c.needed[tiering.TombstoneKey(t)] = true
		}
		return tiering.NewMender(c.to).Tombstones(ctx, tombstones, c.deep)
	}
	for some := range slices.Chunk(tombstones, tombstoneBatch) {
		set := tiering.NewTombstoneSet(tiering.TombstoneFile{}, some)
		if err := c.putFile(ctx, set.TombstoneFile, set); err != nil {
			return err
		}
	}
	return nil
}

// putFile copies a file, whose content it reads from the source if set is nil. A file that replaces others is always checked.
func (c *tombstoneCopy) putFile(ctx context.Context, f tiering.TombstoneFile, set *tiering.TombstoneSet) (err error) {
	for _, key := range f.Keys() {
		c.needed[key] = true
	}
	if c.copies[f] == len(f.Keys()) {
		if !c.deep && set == nil {
			return nil
		}
		if err := tombstone.Verify(ctx, c.to, f); !damaged(err) {
			return err
		}
	}
	if set == nil {
		if set, err = f.Load(ctx, c.p.source, false); err != nil {
			return err
		}
	}
	return tombstone.PutVerified(ctx, c.to, set)
}
