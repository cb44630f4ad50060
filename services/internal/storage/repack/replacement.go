package repack

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// partsAtOnce is how many index parts are verified at once.
const partsAtOnce = 2

// verifyReplacements reads the packs and index parts that replace what the given root deletes. If one is
// missing or damaged, it fails until a round has written that again.
func (c *Compactor) verifyReplacements(ctx context.Context, root pack.RootID, published []pack.RootID) error {
	recent := func(key pack.Key) bool { return c.deletes.unverified(key, root, published) }
	later := func(key pack.Key) bool { return key.Generation == root.Generation && key.Number > root.Number }
	// The packs of later roots wait for their own grace, unless they may replace a replacement.
	chained := slices.ContainsFunc(c.root.Delete, func(key pack.Key) bool { return key.Kind == pack.Rewritten && recent(key) && !later(key) })
	packs := slices.DeleteFunc(slices.Clone(c.root.Packs), func(ref pack.Ref) bool {
		return ref.Key.Kind != pack.Rewritten || !recent(ref.Key) || !chained && later(ref.Key) || c.deletes.rescued[ref.Key]
	})
	parts := slices.DeleteFunc(slices.Clone(c.root.Parts), func(ref pack.PartRef) bool { return !recent(ref.Key) })
	reading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var first sync.Once
	check := func(key pack.Key, err error) {
		if err != nil {
			first.Do(func() { stop(c.verifyFailed(ctx, key, err)) })
		}
	}
	if err := forEachDownload(reading, c.opts.Store, len(packs), func(i int) int64 { return packs[i].Size }, func(i int) {
		v := tiering.NewVerifier(c.opts.Store)
		defer v.Close()
		check(packs[i].Key, v.Pack(reading, packs[i]))
	}); err != nil {
		return err
	}
	if err := forEach(reading, partsAtOnce, len(parts), func(i int) {
		_, err := c.opts.Store.PackIndex().LoadPart(reading, parts[i])
		check(parts[i].Key, err)
	}); err != nil {
		return err
	}
	c.deletes.verified = root.Number
	return nil
}

// unverified reports whether an object may replace others that have not been deleted. The deletions of the
// roots that no longer exist were verified.
func (d *deletes) unverified(key pack.Key, root pack.RootID, published []pack.RootID) bool {
	open := slices.ContainsFunc(published, func(id pack.RootID) bool { return id.Generation == key.Generation && id.Number <= key.Number })
	if key.Generation != root.Generation {
		return open && key.Generation < d.inherited
	}
	return (open || key.Number >= root.Number) && key.Number > d.verified
}

// verifyFailed requests a round if an object is missing or damaged, and returns the error to report.
func (c *Compactor) verifyFailed(ctx context.Context, key pack.Key, err error) error {
	if lost(err) {
		note := catalog.Damage{Object: key.String(), State: catalog.DamageSuspected, Why: err.Error()}
		err = cmp.Or(c.stillNamed(c.named)(ctx), c.opts.Catalog.Damage().Note(ctx, note), err)
		job.Notify(c.wanted)
	}
	return fmt.Errorf("verify %s before deleting the objects that it replaces: %w", key, err)
}

// rescue adds the packs that await deletion to the found ones, if a rewritten pack has new damage.
// Those packs are retired, so the plan copies what only they provide and lists them for deletion again.
func (r *round) rescue(ctx context.Context) error {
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
		return nil
	}
	postpone := func() {
		for _, key := range damaged {
			delete(r.rescued, key)
			delete(r.unreadable, key) // It must stay in the root, where it holds back the deletions.
		}
	}
	if _, frozen := r.pins(ctx, nil); frozen {
		postpone()
		return nil
	}
	directories, err := r.readReplaced(ctx)
	for _, d := range directories {
		switch key := d.ref.Key; {
		case d.err == nil:
			d.ref.Time, d.ref.Partial = r.now, false
			r.packs[key], r.retired[key] = d.ref, true
			r.found = append(r.found, d.entries)
			r.deletes.queue, r.purges.finished = nil, nil // The copies get a grace of their own.
		case !lost(d.err):
			r.unreadable[key] = d.err
			postpone()
		}
	}
	return err
}

// readReplaced reads the directories of the packs that await deletion.
func (r *round) readReplaced(ctx context.Context) ([]directory, error) {
	again, err := r.opts.Store.PackIndex().ListPacks(ctx, pack.Folder) // The first listing may have omitted one.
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
