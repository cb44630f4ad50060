package archive

import (
	"context"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/storage/compaction"
	"github.com/varve-io/varve/tiering"
)

// This file plans and runs the erasure of purged copies in a feed, which takes the place of its compaction. Nothing
// tells a shard of a purge. It looks in every round, and at least once in [maxExpiryWait].

// Purges is the broker's list of purged streams.
type Purges interface {
	// Await returns when the list has been read.
	Await(ctx context.Context) error
	// FirstAfter returns the first time after another at which the broker learned of a purge that concerns a feed, or 0.
	FirstAfter(feed *catalog.StreamRow, after meta.Micros) meta.Micros
	// Selector returns a function that recognizes the copies from the streams that are purged now.
	Selector() func(*batch.View) bool
}

// rewrites reports whether jobs of package compaction run for a stream.
func rewrites(c catalog.StreamConfig) bool { return c.Compact || c.IsFeed() }

// planErasure is [Tracker.planCompaction] for a feed. The job is nil if no erasure is needed.
func (t *Tracker) planErasure(ctx context.Context) (*compaction.Job, error) {
	st, opts := t.shard.Status(), &t.a.opts
	row, known := t.shard.StreamRow()
	if !known || st.Next == 0 || opts.Purges == nil {
		return nil, nil
	}
	bounded, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	if err := opts.Purges.Await(bounded); err != nil {
		return nil, err
	}
	firstPurge := func(after meta.Micros) meta.Micros { return opts.Purges.FirstAfter(&row, after) }
	if firstPurge(0) == 0 || !opts.Catalog.Enabled(catalog.FeatureSafeDefaults) {
		return nil, nil
	}
	m, err := t.ConfirmedManifest(ctx)
	if err != nil {
		return nil, err
	}
	due := compaction.ErasureDue(m, firstPurge)
	if due == 0 {
		return nil, nil
	}
	t.mu.Lock()
	t.compactStateLocked()
	t.mu.Unlock()
	return &compaction.Job{
		Store: opts.Store, Codec: &t.a.compactions.codec, Compressor: &t.a.compactions.compressor, Epoch: st.Row.Epoch,
		Policy: compaction.Policy{SegmentBytes: st.Config.SegmentBytes, Retention: retentionOf(st.Config)},
		Plan:   compaction.Plan{Due: due},
	}, nil
}

// erase runs a job of [Tracker.planErasure].
func (t *Tracker) erase(ctx context.Context, job *compaction.Job, began meta.Micros) error {
	purged := t.a.opts.Purges.Selector()
	m, err := t.archiveAll(ctx)
	if err != nil {
		return err
	}
	if err := job.Erase(ctx, m, purged, began); err != nil {
		return fmt.Errorf("erase the copies from purged streams: %w", err)
	}
	_ = t.a.opts.Catalog.Packs().RequestRound(ctx) // Otherwise the compactor's next round removes the slices.
	return nil
}

// archiveAll returns a manifest that has all records that are committed now.
func (t *Tracker) archiveAll(ctx context.Context) (*tiering.Manifest, error) {
	ctx, cancel := context.WithTimeout(ctx, mergeTimeout)
	defer cancel()
	if _, err := t.Flush(ctx); err != nil {
		return nil, err
	}
	m, err := t.ConfirmedManifest(ctx)
	if err != nil {
		return nil, err
	}
	if m == nil || m.NextOffset == 0 {
		return nil, meta.Errorf(meta.ErrUnavailable, "shard %s has archived no records yet", t.shard.ID())
	}
	return m, nil
}
