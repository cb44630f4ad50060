package broker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// An erasure begins at most eraseRest + eraseEvery after a shard was forgotten.
const (
	eraseEvery = 10 * time.Second
	eraseRest  = 30 * time.Second // after an erasure, which reads all log files
)

// erasure is a broker's bookkeeping of records that must leave its disk.
type erasure struct {
	wanted   atomic.Uint64 // counts the reasons to erase the log files
	failures prometheus.Counter
}

// eraseLog overwrites the records of forgotten shards in the log files. That includes shards
// that moved away or hibernate: this broker will not hear when they are deleted. Nothing
// stores whether an erasure is pending, so every start of a used directory has one.
func (b *Broker) eraseLog(ctx context.Context) error {
	if id := b.log.Identity(); id.Kept || !id.Predecessor.IsZero() {
		b.erasure.wanted.Add(1)
	}
	var erased uint64
	for pause(ctx, eraseEvery); ctx.Err() == nil; pause(ctx, eraseEvery) {
		wanted := b.erasure.wanted.Load()
		if wanted == erased {
			continue
		}
		if err := b.log.Erase(ctx, b.capture); err != nil {
			b.eraseFailed(ctx, "log", err)
			continue
		}
		erased = wanted
		pause(ctx, eraseRest)
	}
	return nil
}

// eraseCache removes deleted streams from the disk cache. Any broker may have read a
// stream from the bucket, so the cache is compared with the catalog's list of streams.
func (b *Broker) eraseCache(ctx context.Context) error {
	var (
		pruner  = b.opts.Store.CachePruner()
		changed atomic.Bool // streams were created, changed or deleted since the last listing
		watch   sync.Once   // only once there is something in the cache
	)
	list := func(keep func(meta.StreamName, meta.Incarnation)) error {
		listing, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		at, err := b.opts.Catalog.Revision(listing)
		if err != nil {
			return err
		}
		watch.Do(func() {
			b.opts.Group.Go("streams", func(ctx context.Context) error { return b.watchStreams(ctx, at, &changed) })
		})
		for s, err := range b.opts.Catalog.EachStream(listing, at) {
			if err != nil {
				return err
			}
			keep(s.Stream.Name, s.Stream.Incarnation)
		}
		return nil
	}
	for pause(ctx, 2*eraseEvery); ctx.Err() == nil; pause(ctx, 2*eraseEvery) {
		if err := pruner.Prune(changed.Swap(false), list); err != nil {
			changed.Store(true)
			b.eraseFailed(ctx, "disk cache", err)
		}
	}
	return nil
}

// watchStreams sets a flag whenever the list of streams may have changed after a revision.
func (b *Broker) watchStreams(ctx context.Context, seen catalog.Revision, changed *atomic.Bool) error {
	for ; ctx.Err() == nil; pause(ctx, time.Second) {
		if at, err := b.opts.Catalog.Changed(ctx, catalog.AreaStreams, seen); err == nil {
			// Changes during the pause are reported by the next call, all at once.
			if seen, err = b.opts.Catalog.Revision(ctx); err != nil {
				seen = at
			}
		}
		changed.Store(true)
	}
	return nil
}

func (b *Broker) eraseFailed(ctx context.Context, where string, err error) {
	if ctx.Err() == nil && !b.closing.Load() {
		b.erasure.failures.Inc()
		b.opts.Logger.Warn("erasing deleted records failed; trying again", "from", where, "error", err)
	}
}
