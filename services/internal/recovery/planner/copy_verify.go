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
		return scanEach(ctx, c.to, all, func(h *holding) int64 { return min(h.planned.ListedBytes, segmentRead(h)) }, func(ctx context.Context, h *holding) error {
			_, dropped := c.split(h)
			return h.planned.verifyReplacements(ctx, c.to, h.unneeded, dropped)
		})
	}); err != nil {
		return err
	}
	refs := slices.DeleteFunc(slices.Clone(c.refs), func(ref pack.Ref) bool { return !replaces[ref.Key] || corrupt[ref.Key] })
	return scanEach(ctx, c.to, refs, packSize, c.verifyPack)
}

func (c *Copied) verifyPack(ctx context.Context, ref pack.Ref) error {
	v := tiering.NewVerifier(c.to)
	defer v.Close()
	return v.Pack(ctx, ref)
}

func packSize(ref pack.Ref) int64 { return ref.Size }

// segmentRead is about how much memory the verification of a segment takes, apart from its read-ahead.
func segmentRead[T any](T) int64 { return 2 << 20 }

// scanEach is [forEach] that is limited by a store's memory for read-ahead.
func scanEach[T any](ctx context.Context, store *tiering.Store, list []T, size func(T) int64, do func(context.Context, T) error) error {
	load := func(ctx context.Context, item T) (struct{}, error) { return struct{}{}, do(ctx, item) }
	for _, err := range tiering.Scan(ctx, store, slices.Values(list), size, load) {
		if err != nil {
			return err
		}
	}
	return nil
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
	if err := scanEach(ctx, to, keys, segmentRead, func(ctx context.Context, key string) error { return v.Replacement(ctx, m, key) }); err != nil {
		return err
	}
	return scanEach(ctx, to, dropped, segmentRead, func(ctx context.Context, e pack.Entry) error { return v.Slice(ctx, m, &e) })
}
