package repack

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering/pack"
)

// verifyReplacements reads the packs that were rewritten since the last deletions, up to the given root.
// If one is missing or damaged, it fails until a round has copied the records from the replaced packs again.
func (c *Compactor) verifyReplacements(ctx context.Context, root pack.RootID, published []pack.RootID) error {
	first := root.Number // The deletions of the roots that no longer exist were verified.
	if i := slices.IndexFunc(published, func(id pack.RootID) bool { return id.Generation == root.Generation }); i >= 0 {
		first = min(first, published[i].Number)
	}
	first = max(first, c.deletes.verified+1)
	for _, ref := range c.root.Packs {
		key := ref.Key
		recent := key.Generation == root.Generation && first <= key.Number && key.Number <= root.Number
		if key.Kind != pack.Rewritten || !recent || c.deletes.rescued[key] {
			continue
		}
		err := c.verifyPack(ctx, ref)
		if lost(err) {
			note := catalog.Damage{Object: key.String(), State: catalog.DamageSuspected, Why: err.Error()}
			err = cmp.Or(c.stillNamed(c.named)(ctx), c.opts.Catalog.NoteDamage(ctx, note), err)
			poke(c.wanted)
		}
		if err != nil {
			return fmt.Errorf("verify pack %s before deleting the packs that it replaces: %w", key, err)
		}
	}
	c.deletes.verified = root.Number
	return nil
}

func (c *Compactor) verifyPack(ctx context.Context, ref pack.Ref) error {
	data, err := c.opts.Store.LoadPack(ctx, ref)
	if err == nil && len(pack.Inspect(ref.Key, data).Faults) > 0 {
		return meta.Errorf(meta.ErrCorrupt, "pack %s is damaged", ref.Key)
	}
	return err
}

// rescue returns the slices of the packs that await deletion, if a rewritten pack has new damage.
// Those packs are retired, so the plan copies what only they provide and lists them for deletion again.
func (r *round) rescue(ctx context.Context) (found []pack.Entry, _ error) {
	var damaged []pack.Key
	r.rescued = map[pack.Key]bool{}
	for key, ref := range r.packs {
		givenUp := func(d catalog.Damage) bool { return d.Object == key.String() && d.State == catalog.DamageGivenUp }
		if key.Kind == pack.Rewritten && (ref.Partial || r.retired[key] || r.damaged[key] != nil) {
			r.rescued[key] = true
			if !r.deletes.rescued[key] && !slices.ContainsFunc(r.suspects, givenUp) {
				damaged = append(damaged, key)
			}
		}
	}
	if len(damaged) == 0 {
		return nil, nil
	}
	postpone := func() {
		for _, key := range damaged {
			delete(r.rescued, key)
			delete(r.unreadable, key) // It must stay in the root, where it holds back the deletions.
		}
	}
	if _, frozen := r.pins(ctx); frozen {
		postpone()
		return nil, nil
	}
	directories, err := r.readReplaced(ctx)
	for _, d := range directories {
		switch key := d.ref.Key; {
		case d.err == nil:
			d.ref.Time, d.ref.Partial = r.now, false
			r.packs[key], r.retired[key] = d.ref, true
			found = append(found, d.entries...)
			r.deletes.queue, r.purges.finished = nil, nil // The copies get a grace of their own.
		case !lost(d.err):
			r.unreadable[key] = d.err
			postpone()
		}
	}
	return found, err
}

// readReplaced reads the directories of the packs that await deletion.
func (r *round) readReplaced(ctx context.Context) ([]directory, error) {
	again, err := r.opts.Store.ListPacks(ctx, pack.Folder) // The first listing may have omitted one.
	if err != nil {
		return nil, err
	}
	for _, ref := range again {
		if listsForDeletion(r.root, ref.Key) {
			r.listed[ref.Key] = ref
		}
	}
	var refs []pack.Ref
	for _, key := range r.root.Delete {
		if ref, listed := r.listed[key]; listed && key.Kind.IsPack() {
			refs = append(refs, ref)
		}
	}
	return r.readDirectories(ctx, refs, func(pack.Ref) bool { return true })
}
