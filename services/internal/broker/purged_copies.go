package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/feature/feed"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/tiering"
)

// This file connects the list of purged streams to the broker's readers. It erases purged copies from the broker's
// disk, and the old values of streams with a maximum compaction lag.

const (
	// The disk is erased in every pass for eraseCopiesFor after a purge. The last such pass follows the erasure in the
	// bucket, after which the copies cannot return to the disk. However busy a table is, it causes one erasure in a pass.
	eraseCopiesEvery, eraseCopiesFor = 8 * time.Hour, 20 * time.Hour
	// eraseCopiesDelay precedes the first pass. After a start, all recorded purges count as new.
	eraseCopiesDelay = time.Hour
)

// Purges lists the purged streams of which feeds may have copies.
func (c *components) Purges() *feed.Purges { return c.purges }

// purgesFor implements [reader.Options.Purges].
func (b *Broker) purgesFor(ctx context.Context, id meta.ShardID) (reader.Purges, error) {
	if id.Stream.Internal() {
		return nil, nil
	}
	config, known := b.KnownConfig(id)
	if !known {
		st, err := b.streams.Get(ctx, id.Stream, id.Incarnation)
		if err != nil {
			return nil, err
		}
		config = st.Config
	}
	if !config.IsFeed() {
		return nil, nil
	}
	return b.purges, b.purges.Await(ctx)
}

// runPurges follows the list of purged streams, and erases the disk, until ctx ends.
func (b *Broker) runPurges(ctx context.Context) error {
	erasure := job.Periodic{
		Name: job.Erasure, Pass: b.eraseLocalCopies, Delay: eraseCopiesDelay, Every: eraseCopiesEvery, Retry: job.Constant(time.Minute),
	}
	return job.RunAll(ctx, b.purges.Run, erasure.Run)
}

// eraseLocalCopies removes archived records from the log files and the disk cache: those of the feeds that have had a
// recent purge, and those of the streams with a maximum compaction lag. A broker does not learn of every compaction of
// the streams that it has read, so it does not wait for one.
func (b *Broker) eraseLocalCopies(ctx context.Context) error {
	feeds, err := b.recentlyPurgedFeeds(ctx)
	if err != nil {
		return err
	}
	inLog, err := b.logMayHaveOldValues(ctx)
	if err != nil {
		return err
	}
	if inLog || len(feeds) > 0 {
		b.eraser.RequestWhole()
	}
	return b.opts.Store.CachePruner().PruneDeleted(func(cached []tiering.CachedStream) (unwanted []tiering.CachedStream, _ error) {
		for _, s := range cached {
			limited, err := b.hasMaxCompactionLag(ctx, s.Name, s.Incarnation)
			if err != nil {
				return unwanted, err
			}
			if limited || slices.Contains(feeds, s) {
				unwanted = append(unwanted, s)
			}
		}
		return unwanted, nil
	})
}

func (b *Broker) recentlyPurgedFeeds(ctx context.Context) (purged []tiering.CachedStream, _ error) {
	if b.purges.Version() == 0 {
		return nil, nil
	}
	feeds, err := b.opts.Catalog.Feeds().List(ctx, "")
	if err != nil {
		return nil, err
	}
	recently := b.DueClock() - meta.Micros(eraseCopiesFor.Microseconds())
	for i := range feeds {
		if b.purges.FirstAfter(&feeds[i], recently) != 0 {
			purged = append(purged, tiering.CachedStream{Name: feeds[i].Name, Incarnation: feeds[i].Incarnation})
		}
	}
	return purged, nil
}

// logMayHaveOldValues reports whether a stream with a maximum compaction lag has dropped entries from the log since the
// last call that succeeded. A shard that has left the broker is erased for that reason.
func (b *Broker) logMayHaveOldValues(ctx context.Context) (bool, error) {
	unerased := slices.DeleteFunc(b.shards.unsorted(), func(s *shard) bool { return s.swapErased(true) })
	for i, s := range unerased {
		limited, err := b.hasMaxCompactionLag(ctx, s.id.Stream, s.id.Incarnation)
		if err != nil {
			for _, unchecked := range unerased[i:] {
				unchecked.swapErased(false)
			}
			return false, err
		}
		if limited {
			return true, nil
		}
	}
	return false, nil
}

func (s *shard) swapErased(erased bool) (was bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was = s.erased
	s.erased = erased
	return was
}

// hasMaxCompactionLag is false for a deleted stream, which is erased anyway.
func (b *Broker) hasMaxCompactionLag(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation) (bool, error) {
	if name.Internal() {
		return false, nil
	}
	st, err := b.streams.Get(ctx, name, incarnation)
	if errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return st.Effective.MaxCompactionLag() != 0, nil
}
