package broker

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/wal"
)

const (
	upkeepEvery     = time.Second
	reportEvery     = 5 * time.Second  // synced position, to the catalog
	checkpointQuiet = 30 * time.Second // between checkpoints while something was written
	checkpointLazy  = 10 * time.Minute // while that is little beside the checkpoint itself
	sectionBytes    = 400              // about what a shard takes in a checkpoint
	// checkpointLeast is what a checkpoint is not worth, however long ago the last one
	// was: the bare header that vouches for its own last group moves the log's end by
	// up to half of it, and an idle broker must come to rest.
	checkpointLeast = 8 << 10
)

// upkeep writes checkpoints, which give log files back, and reports how far the
// log is synced.
func (b *Broker) upkeep(ctx context.Context) error {
	tick := time.NewTicker(upkeepEvery)
	defer tick.Stop()
	var (
		last     = time.Now()
		at       = b.log.Status().End
		drops    uint64
		took     time.Duration // the last checkpoint, which states every shard
		reported = time.Now()
	)
	for {
		select {
		case <-tick.C:
			b.rest()
			b.log.Gauge()
		case <-b.wakeUp:
		case <-ctx.Done():
			return nil
		}
		st, now := b.log.Status(), b.drops.Load()
		written := int64(st.End - at)
		frees := (now != drops || st.Dead > 0) && st.Used > st.Limit/8 || written > checkpointLeast && st.Pressed // by recycling, or by copying forward
		wanted := b.repairs.checkpoint.Swap(false)
		due := wanted || written >= max(st.Limit/8, 1<<20) ||
			frees && time.Since(last) >= 4*took ||
			b.pressure.Load() && time.Since(last) >= checkpointQuiet || // also when nothing could be written: it copies small tails out of the way
			written > checkpointLeast && time.Since(last) >= b.quiet(written)
		b.forgetBuried()
		b.archiver.Tick()
		b.streams.Prune()
		b.cursors.Prune()
		if due {
			began := time.Now()
			if err := b.log.Checkpoint(ctx, b.capture); err != nil {
				if errors.Is(err, meta.ErrPoisoned) || ctx.Err() != nil {
					return nil // guard ends the broker
				}
				b.repairs.checkpoint.CompareAndSwap(false, wanted)
				b.opts.Logger.Warn("checkpoint failed; trying again", "error", err)
				pause(ctx, upkeepEvery) // or it is tried for every append that is refused
			} else {
				at, drops, last, took = b.log.Status().End, now, time.Now(), time.Since(began)
			}
		}
		if time.Since(reported) >= reportEvery {
			reported = time.Now()
			if err := b.report(ctx); err != nil {
				return err
			}
		}
	}
}

// quiet is how long a checkpoint waits after so many bytes were written: it states
// every shard, so that a trickle into one of many streams would cost more to state
// than to replay.
func (b *Broker) quiet(written int64) time.Duration {
	if written*4 < int64(b.shards.len())*sectionBytes {
		return checkpointLazy
	}
	return checkpointQuiet
}

// report tells the catalog how far the log is synced. Another start of the same
// directory having reported in means that this process is the copy that must stop.
func (b *Broker) report(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reportEvery)
	defer cancel()
	err := b.opts.Catalog.NoteSynced(ctx, b.copyRow())
	if errors.Is(err, meta.ErrStranger) {
		return err
	}
	if err != nil && ctx.Err() == nil {
		b.opts.Logger.Warn("the catalog did not take the log's position; trying again", "error", err)
	}
	return nil
}

// capture gives a checkpoint every shard's state.
func (b *Broker) capture(yield func(wal.ShardNumber, []byte) bool) {
	for _, s := range b.shards.all() {
		if !s.encode(yield) {
			return
		}
	}
}

// After kickBytes of large entries it is looked at what can leave the log. A fast one that waited
// for the next second would grow by files that have to be made first. Small entries make no
// log fast, and may be those of thousands of shards, each of which would be looked at.
const kickBytes, largeEntry = 16 << 20, 16 << 10

// wrote counts an entry of that many bytes.
func (b *Broker) wrote(bytes int64) {
	b.logged.Add(bytes)
	if bytes >= largeEntry && b.bulk.Add(bytes)%kickBytes < bytes {
		b.kick()
	}
}

// onPressure is called by the log when it fills up.
func (b *Broker) onPressure(_, _ int64) {
	b.pressure.Store(true)
	b.kick()
}

// kick wakes the archive scheduler and the upkeep.
func (b *Broker) kick() {
	b.archiver.Wake()
	poke(b.wakeUp)
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
