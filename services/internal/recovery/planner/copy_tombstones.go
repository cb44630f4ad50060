package planner

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/tiering"
)

// A copy has up to maxSingles tombstones as single objects, and otherwise batches of tombstoneBatch.
const maxSingles, tombstoneBatch = 64, 50_000

// TombstoneCopy stores a plan's tombstones in another bucket, except those that it has. It copies no later ones,
// which may cover the plan's streams.
type TombstoneCopy struct {
	p       *Plan
	to      *tiering.Store
	deep    bool
	batched bool                          // Whoever can restore the target reads files of tombstones.
	copies  map[tiering.TombstoneFile]int // In the target.
	needed  map[string]bool
}

// CopyTombstones begins a copy. Deep reads all that the target has.
func (p *Plan) CopyTombstones(ctx context.Context, to *tiering.Store, deep bool) (c *TombstoneCopy, err error) {
	features := p.Features
	if p.opts.Goal == ToBackUp {
		features = p.Snapshot.Features
	}
	c = &TombstoneCopy{p: p, to: to, deep: deep, batched: slices.Contains(features, catalog.FeatureDeletedNames), needed: map[string]bool{}}
	if len(p.folded.files) > 0 || len(p.Deleted) > maxSingles {
		c.copies, err = tiering.ListTombstoneFiles(ctx, to)
	}
	return c, err
}

// PutFolded copies the folded files.
func (c *TombstoneCopy) PutFolded(ctx context.Context) error {
	for _, f := range slices.Backward(c.p.folded.files) { // An interruption leaves no gap.
		err := c.putFile(ctx, f, c.p.folded.open[f])
		if _, replaced := c.replacement(f); err != nil && (!replaced || !damaged(err)) {
			return err
		}
	}
	return nil
}

func (c *TombstoneCopy) replacement(old tiering.TombstoneFile) (tiering.TombstoneFile, bool) {
	for _, f := range c.p.folded.files {
		if f.Replaces(old) {
			return f, true
		}
	}
	return old, false
}

// PutRecent copies all other tombstones.
func (c *TombstoneCopy) PutRecent(ctx context.Context) error { return c.putRecent(ctx, c.p.Deleted) }

// Needs reports whether a tombstone object of the target must stay after both have succeeded. The source may have
// lost a folded file, so one goes only if its replacement has all of its names.
func (c *TombstoneCopy) Needs(ctx context.Context, key string) bool {
	f, _ := tiering.ParseTombstoneFile(key)
	if stays := c.needed[key] || !c.batched || c.p.folded.lost; stays || f.Number == 0 {
		return stays
	}
	next, replaced := c.replacement(f)
	if !replaced {
		return true
	}
	old, err := f.Load(ctx, c.to, false)
	if err != nil {
		return !damaged(err)
	}
	set, err := next.Load(ctx, c.to, false)
	if err != nil {
		return true
	}
	through := throughOf(set.Tombstones)
	return slices.ContainsFunc(old.Tombstones, func(t meta.Tombstone) bool { return t.Through > through[t.Stream] })
}

// copyTombstones stores those that must precede the records.
func (c *copier) copyTombstones(ctx context.Context) error {
	t, err := c.p.CopyTombstones(ctx, c.to, false)
	switch {
	case err != nil:
		return err
	case c.marks(): // The target's current snapshot must not lose a stream before it gains the one that has replaced it.
		return t.putRecent(ctx, c.p.dropped)
	}
	return errors.Join(t.PutFolded(ctx), t.PutRecent(ctx))
}

func (c *TombstoneCopy) putRecent(ctx context.Context, tombstones []meta.Tombstone) error {
	if !c.batched || len(tombstones) <= maxSingles {
		for _, t := range tombstones {
			c.needed[tiering.TombstoneKey(t)] = true
		}
		return c.to.Mender().Tombstones(ctx, tombstones, c.deep)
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
func (c *TombstoneCopy) putFile(ctx context.Context, f tiering.TombstoneFile, set *tiering.TombstoneSet) (err error) {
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
