package catalog

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Initialize writes the cluster's row into an empty store, once. With a cluster
// already there it changes nothing and returns what is stored; it is up to the
// caller to compare ids. A store that holds other keys but no cluster is refused.
//
// The cluster has all features of want.Level, and at least those of [BaselineLevel].
func Initialize(ctx context.Context, kv kvstore.KV, want Cluster) (Cluster, error) {
	if want.ID.IsZero() {
		return Cluster{}, meta.Invalidf("a cluster needs an id")
	}
	want.Level = max(want.Level, BaselineLevel)
	t := kvstore.Transaction{
		If: []kvstore.Compare{{Kind: kvstore.CompareEmpty, Key: ""}},
		Then: []kvstore.Op{
			{Key: keyCluster, Value: encodeCluster(want)},
			{Key: keyLevel, Value: encodeNumber(uint64(want.Level))},
			{Key: keyRegistrations, Value: encodeNumber(0)},
			{Key: keySnapshots, Value: encodeNumber(0)},
		},
	}
	t.Then = append(t.Then, featureRows(featuresUpTo(want.Level), want.Level)...)
	if want.Restoring {
		t.Then = append(t.Then, kvstore.Op{Key: keyRestoring, Value: encodeNumber(1)})
	}
	if _, err := kv.Commit(ctx, t); err != nil {
		return Cluster{}, err
	}
	return readCluster(ctx, kv)
}

// Cluster reads the cluster's row and level.
func (c *Catalog) Cluster(ctx context.Context) (Cluster, error) { return readCluster(ctx, c.kv) }

func readCluster(ctx context.Context, kv kvstore.KV) (Cluster, error) {
	row, found, _, err := kv.Get(ctx, keyCluster)
	if err != nil {
		return Cluster{}, err
	}
	if !found {
		return Cluster{}, meta.Errorf(meta.ErrNotFound, "the catalog has no cluster row")
	}
	cl, err := decodeCluster(row)
	if err != nil {
		return Cluster{}, err
	}
	level, found, _, err := kv.Get(ctx, keyLevel)
	if err != nil {
		return Cluster{}, err
	}
	if !found {
		return Cluster{}, meta.Errorf(meta.ErrCorrupt, "the catalog has a cluster row but no format level")
	}
	n, err := decodeNumber(level)
	if err != nil {
		return cl, err
	}
	cl.Level = uint16(n)
	_, cl.Restoring, _, err = kv.Get(ctx, keyRestoring)
	return cl, err
}

// Finish ends the state [Cluster.Restoring]. Again is harmless.
func (x Restore) Finish(ctx context.Context) error {
	_, err := change(ctx, x.c, "end the restore", func() (struct{}, error) {
		_, err := x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: keyRestoring, Delete: true}}})
		return struct{}{}, err
	})
	return err
}

// Inherit is an operator's word that the clusters from which this one was restored are gone
// for good: nobody writes in their lineages any more.
func (x Restore) Inherit(ctx context.Context) error {
	_, err := change(ctx, x.c, "inherit what was restored", func() (struct{}, error) {
		cl, err := x.c.Cluster(ctx)
		if err != nil {
			return struct{}{}, err
		}
		_, err = x.c.commit(ctx, kvstore.Transaction{Then: []kvstore.Op{{Key: keyInherited, Value: encodeNumber(uint64(meta.NewLineage(cl.Generation, 0)))}}})
		return struct{}{}, err
	})
	return err
}

// Inherited is the lineage below which nobody writes any more, as far as an operator said so.
func (x Restore) Inherited(ctx context.Context) (meta.Lineage, error) {
	kv, found, _, err := x.c.kv.Get(ctx, keyInherited)
	if err != nil || !found {
		return 0, err
	}
	n, err := decodeNumber(kv)
	return meta.Lineage(n), err
}

// RaiseFloor raises the incarnation floor, as a restore does before it registers
// any stream. Lower values change nothing.
func (x Restore) RaiseFloor(ctx context.Context, floor meta.Incarnation) error {
	_, err := change(ctx, x.c, "raise the incarnation floor", func() (struct{}, error) {
		kv, found, _, err := x.c.kv.Get(ctx, keyCluster)
		if err != nil {
			return struct{}{}, err
		}
		if !found {
			return struct{}{}, meta.Errorf(meta.ErrNotFound, "the catalog has no cluster row")
		}
		cl, err := decodeCluster(kv)
		if err != nil || cl.Floor >= floor {
			return struct{}{}, err
		}
		cl.Floor = floor
		r, err := x.c.commit(ctx, kvstore.Transaction{
			If:   kvstore.Unchanged(keyCluster, kv.Mod, kv.Value),
			Then: []kvstore.Op{{Key: keyCluster, Value: encodeCluster(cl)}},
		})
		if err == nil && !r.Applied {
			err = errRaced
		}
		return struct{}{}, err
	})
	return err
}

// counter reads a counter and prepares its increment.
func (c *Catalog) counter(ctx context.Context, key string) (now uint64, guard []kvstore.Compare, put kvstore.Op, err error) {
	kv, found, _, err := c.kv.Get(ctx, key)
	if err != nil {
		return 0, guard, put, err
	}
	if found {
		if now, err = decodeNumber(kv); err != nil {
			return 0, guard, put, err
		}
	}
	return now, kvstore.Unchanged(key, kv.Mod, kv.Value), kvstore.Op{Key: key, Value: encodeNumber(now + 1)}, nil
}
