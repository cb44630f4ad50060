package planner

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// VerifyReplacements reads the target's objects that replace those which a copy with [Copying.Marks] has made
// unneeded. Its errors are those of a [tiering.Verifier].
func (p *Plan) VerifyReplacements(ctx context.Context, to *tiering.Store, c *Copied) error {
	unneeded := map[meta.ShardID][]string{}
	for _, key := range c.Unneeded {
		id, _ := tiering.ShardOfKey(key)
		unneeded[id] = append(unneeded[id], key)
	}
	kept := map[pack.Key]bool{}
	for _, ref := range c.Packs.Refs {
		kept[ref.Key] = true
	}
	dropped := slices.DeleteFunc(slices.Clone(c.All.Entries), func(e pack.Entry) bool { return kept[e.Pack] })
	err := forEach(ctx, packCopies, p.replacingPacks(c, dropped), func(ctx context.Context, ref pack.Ref) error {
		v := tiering.NewVerifier(to)
		defer v.Close()
		return v.Pack(ctx, ref)
	})
	if err != nil {
		return err
	}
	return forEach(ctx, copyRequests, p.Shards(), func(ctx context.Context, sh *Shard) error {
		return sh.verifyReplacements(ctx, to, unneeded[sh.id], pack.Of(dropped, sh.id))
	})
}

// replacingPacks returns the needed packs that have the records of dropped slices, or the state of their shards.
func (p *Plan) replacingPacks(c *Copied, dropped []pack.Entry) []pack.Ref {
	replaces, corrupt := map[pack.Key]bool{}, map[pack.Key]bool{}
	for _, e := range c.Packs.Entries {
		corrupt[e.Pack] = corrupt[e.Pack] || c.Damaged[e.Shard] != nil // The operator has accepted that.
		replaces[e.Pack] = replaces[e.Pack] || slices.ContainsFunc(pack.Of(dropped, e.Shard), func(old pack.Entry) bool {
			sh := p.shard(e.Shard)
			return max(e.FirstOffset, old.FirstOffset) < min(e.NextOffset, old.NextOffset) || sh != nil && e.ID() == pack.MarkID(sh.chosen)
		})
	}
	return slices.DeleteFunc(slices.Clone(c.Packs.Refs), func(ref pack.Ref) bool { return !replaces[ref.Key] || corrupt[ref.Key] })
}

func (sh *Shard) verifyReplacements(ctx context.Context, to *tiering.Store, keys []string, dropped []pack.Entry) (err error) {
	if len(keys)+len(dropped) == 0 || sh.Mark == 0 {
		return nil
	}
	v := tiering.NewVerifier(to)
	defer v.Close()
	m := sh.changed
	if m == nil {
		if m, err = v.Manifest(ctx, sh.id, sh.StoredID()); err != nil {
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
