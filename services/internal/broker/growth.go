package broker

import "context"

// followGrowth makes the cached row of a stream expire when the stream gains shards.
func (b *Broker) followGrowth(ctx context.Context) error {
	b.opts.Catalog.Streams().FollowGrowth(ctx, b.streams.Grown, func(err error) {
		// The registration reports a catalog that cannot be reached.
		b.opts.Logger.Debug("watching for streams that gain shards failed; trying again", "error", err)
	})
	return nil
}
