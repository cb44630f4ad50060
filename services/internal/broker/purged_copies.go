package broker

import (
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/feed"
	"github.com/varve-io/varve/services/internal/storage/reader"
	"github.com/varve-io/varve/tiering"
)

// This file connects the list of purged streams to the broker's readers, and erases purged copies from its disk.

const (
	// The disk is erased in every pass for eraseCopiesFor after a purge. The last such pass follows the erasure in the
	// bucket, after which the copies cannot return to the disk.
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

// runPurges follows the list of purged streams until ctx ends.
func (b *Broker) runPurges(ctx context.Context) error {
	erasure := job.Periodic{
		Name: job.Erasure, Pass: b.eraseLocalCopies, Delay: eraseCopiesDelay, Every: eraseCopiesEvery, Retry: job.Constant(time.Minute),
	}
	return job.RunAll(ctx, b.purges.Run, func(ctx context.Context) error {
		if !b.purges.AwaitUse(ctx) {
			return nil
		}
		return erasure.Run(ctx)
	})
}

// eraseLocalCopies removes the archived records of the feeds that have had a recent purge from the log files and
// the disk cache.
func (b *Broker) eraseLocalCopies(ctx context.Context) error {
	if b.purges.Version() == 0 {
		return nil
	}
	feeds, err := b.opts.Catalog.Feeds(ctx, "")
	if err != nil {
		return err
	}
	var concerned []tiering.CachedStream
	recently := b.DueClock() - meta.Micros(eraseCopiesFor.Microseconds())
	for i := range feeds {
		if b.purges.FirstAfter(&feeds[i], recently) != 0 {
			concerned = append(concerned, tiering.CachedStream{Name: feeds[i].Name, Incarnation: feeds[i].Incarnation})
		}
	}
	if len(concerned) == 0 {
		return nil
	}
	b.eraser.RequestWhole()
	return b.opts.Store.CachePruner().PruneDeleted(func(cached []tiering.CachedStream) ([]tiering.CachedStream, error) {
		return slices.DeleteFunc(cached, func(s tiering.CachedStream) bool { return !slices.Contains(concerned, s) }), nil
	})
}
