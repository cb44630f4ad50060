package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// AwaitName waits until no running broker has the name, and returns [catalog.ErrNameInUse] if
// one keeps it. Call it before [Open] on an empty data directory, which Open binds to the name.
func AwaitName(ctx context.Context, c *catalog.Catalog, name meta.BrokerID) error {
	return c.AwaitName(ctx, name, meta.StorageID{}, leaseTime)
}

// registerName registers the broker, unless another one runs under its name. It checks the
// cluster id each time, because another catalog may have come up at the same addresses.
func (b *Broker) registerName(ctx context.Context) (*catalog.Session, error) {
	cluster, err := b.opts.Catalog.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	if cluster.ID != b.opts.Log.Cluster {
		return nil, meta.Errorf(meta.ErrForeign, "the catalog now belongs to cluster %s, and this broker to cluster %s: if the cluster was restored, move %s aside and start the broker with an empty data directory",
			cluster.ID, b.opts.Log.Cluster, b.opts.Log.Dir)
	}
	return b.opts.Catalog.RegisterExclusive(ctx, b.brokerRow(), leaseTime)
}
