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
