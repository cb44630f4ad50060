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
		if err := b.tendSnapshots(ctx); err != nil && ctx.Err() == nil {
			b.opts.Logger.Warn("snapshots that are to go are still there; trying again", "error", err)
		}
		if err := b.wakeExpired(ctx); err != nil && ctx.Err() == nil {
			b.opts.Logger.Warn("sleeping shards were not woken for their retention; trying again", "error", err)
		}
		if time.Since(tidied) >= tidyEvery {
			tidied = time.Now()
			if _, err := b.opts.Store.Tidy(ctx); err != nil && ctx.Err() == nil {
				b.opts.Logger.Warn("removing what interrupted uploads left failed; trying again tomorrow", "error", err)
			}
		}
	}
}

// tidyEvery is how often parts of uploads that a killed process left are looked for.
const tidyEvery = 24 * time.Hour

// claimAge is how long a check of the claim on the bucket's prefix is believed
// before another manifest is written: a cluster that lost the prefix must not go on
// acknowledging records that a restore would ignore.
const claimAge = time.Minute

// claimed makes sure, now and then, that the prefix is still this cluster's.
func (b *Broker) claimed(ctx context.Context) error {
	now := b.opts.Now().UnixNano()
	if last := b.claimSeen.Load(); last != 0 && now-last >= 0 && now-last < int64(claimAge) {
		return nil
	}
	if err := b.opts.Store.CheckClaim(ctx); err != nil {
		return err
	}
	b.claimSeen.Store(now)
	return nil
}

// purgeSoon has deleted streams and snapshots looked at now.
func (b *Broker) purgeSoon() {
	poke(b.purgeUp)
	b.gc.Wake()
}
