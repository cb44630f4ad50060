package broker

import (
	"context"
	"time"
)

// housekeep does the periodic work on the bucket that is not garbage collection: it ends
// deleted snapshots, wakes shards for their retention and aborts unfinished uploads. What
// fails is found again in the next round.
func (b *Broker) housekeep(ctx context.Context) error {
	tick := time.NewTicker(b.opts.Purge)
	defer tick.Stop()
	var tidied time.Time
	poke(b.purgeUp) // the end of a snapshot may have been interrupted by the last stop
	for {
		select {
		case <-tick.C:
		case <-b.purgeUp:
		case <-ctx.Done():
			return nil
		}
		if err := b.snapshots.Clean(ctx); err != nil && ctx.Err() == nil {
			b.opts.Logger.Warn("snapshots that are to go are still there; trying again", "error", err)
		}
		if err := b.archiver.WakeExpired(ctx); err != nil && ctx.Err() == nil {
			b.opts.Logger.Warn("looking for hibernating shards with expired records failed; trying again", "error", err)
		}
		if time.Since(tidied) >= tidyEvery {
			tidied = time.Now()
			if _, err := b.opts.Store.Tidy(ctx); err != nil && ctx.Err() == nil {
				b.opts.Logger.Warn("aborting incomplete uploads failed; trying again tomorrow", "error", err)
			}
		}
	}
}

// tidyEvery is how often parts of uploads that a killed process left are looked for.
const tidyEvery = 24 * time.Hour

// purgeSoon has deleted streams and snapshots looked at now.
func (b *Broker) purgeSoon() {
	poke(b.purgeUp)
	b.gc.Wake()
}

// expireAll applies retention now to every shard that waits for it.
func (b *Broker) expireAll() {
	b.archiver.ExpireAll()
	b.purgeSoon() // It wakes hibernating shards.
}
