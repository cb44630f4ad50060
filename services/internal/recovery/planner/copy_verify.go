package planner

import (
	"context"
	"slices"

	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// VerifyReplacements reads the target's objects that replace those which a backup copy has made unneeded. Its
// errors are those of a [tiering.Verifier].
func (c *Copied) VerifyReplacements(ctx context.Context) error {
	// A pack replaces others if it has the records of their slices, or the state of their shards.
	replaces, corrupt := map[pack.Key]bool{}, map[pack.Key]bool{}
	if err := c.batches(func(all []*holding) error {
		all = slices.DeleteFunc(all, func(h *holding) bool { return h.planned == nil })
		for _, h := range all {
			kept, dropped := c.split(h)
			for _, e := range kept {
				corrupt[e.Pack] = corrupt[e.Pack] || c.Damaged[h.id] != nil // The operator has accepted that.
				replaces[e.Pack] = replaces[e.Pack] || slices.ContainsFunc(dropped, func(old pack.Entry) bool {
					return max(e.FirstOffset, old.FirstOffset) < min(e.NextOffset, old.NextOffset) || e.ID() == pack.MarkID(h.planned.Chosen)
				})
			}
		}
		return forEach(ctx, copyRequests, all, func(ctx context.Context, h *holding) error {
			_, dropped := c.split(h)
			return h.planned.verifyReplacements(ctx, c.to, h.unneeded, dropped)
		})
	}); err != nil {
		return err
	}
	refs := slices.DeleteFunc(slices.Clone(c.refs), func(ref pack.Ref) bool { return !replaces[ref.Key] || corrupt[ref.Key] })
	return forEach(ctx, packCopies, refs, func(ctx context.Context, ref pack.Ref) error {
		v := tiering.NewVerifier(c.to)
		defer v.Close()
		return v.Pack(ctx, ref)
	})
}

func (sh *Shard) verifyReplacements(ctx context.Context, to *tiering.Store, keys []string, dropped []pack.Entry) (err error) {
	if len(keys)+len(dropped) == 0 || sh.Mark == 0 {
		return nil
	}
	v := tiering.NewVerifier(to)
	defer v.Close()
	m := sh.Changed
	if m == nil {
		if m, err = v.Manifest(ctx, sh.Of, sh.StoredID()); err != nil {
			return err
		}
		m.StartOffset = sh.StartOffset
	}
	for i := 0; err == nil && i < len(keys); i++ {
		err = v.Replacement(ctx, m, keys[i])
	}
	for i := 0; err == nil && i < len(dropped); i++ {
		err = v.Slice(ctx, m, &dropped[i])
	}
	return err
}
