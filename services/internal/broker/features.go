package broker

import "context"

// followFeatures lets the broker learn of a finalization without a restart.
func (b *Broker) followFeatures(ctx context.Context) error {
	b.opts.Catalog.Features().Follow(ctx, func(err error) {
		// The registration reports a catalog that cannot be reached.
		b.opts.Logger.Debug("reading the cluster's features failed; trying again", "error", err)
	})
	return nil
}
