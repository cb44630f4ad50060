package broker

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file keeps a trim from looking like a loss to a group that has missed nothing. Once records are trimmed, no
// reader can tell that they were aborted, purged or compacted, so the groups pass such offsets just before.

// passGapsTimeout bounds the reads for which a trim waits.
const passGapsTimeout = 3 * time.Second

func (s archiveShard) PassGaps(ctx context.Context, before meta.Offset) error {
	return s.b.PassGaps(ctx, s.id, before)
}

// PassGaps precedes a trim before an offset. It moves each consumer group over the offsets at its position at which no
// reader gets a record, at most to that offset. A group stays where it is if they cannot be read.
func (b *Broker) PassGaps(ctx context.Context, id meta.ShardID, before meta.Offset) error {
	if id.Stream.Internal() {
		return nil
	}
	if !b.opts.Catalog.Enabled(catalog.FeatureSafeDefaults) { // Release 0.5.0 would show the note of the move to clients.
		return nil
	}
	stored, err := b.Positions(ctx, id, "")
	if err != nil {
		return err
	}
	if before > stored.Tail { // The trim will be refused.
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, passGapsTimeout)
	defer cancel()
	for i := range stored.Groups {
		p := &stored.Groups[i]
		overtaken := stored.Start <= p.Offset && p.Offset < before
		if p.Queue != nil || !overtaken {
			continue
		}
		if err := b.passGap(ctx, id, p, before); err != nil {
			b.opts.Logger.Debug("moving a group over a gap before a trim failed", "shard", id.String(), "group", p.Group, "error", err)
		}
	}
	return nil
}

func (b *Broker) passGap(ctx context.Context, id meta.ShardID, p *replica.Position, before meta.Offset) error {
	end, err := b.gapEnd(ctx, id, p.Offset, before)
	if err != nil {
		return err
	}
	if end == p.Offset {
		return nil
	}
	// The leader epoch is left out, because it belongs to the old offset.
	_, err = b.Commit(ctx, id, Commit{Group: p.Group, Offset: end, Expected: &p.Offset, Metadata: p.MetadataAfterGap()})
	return err
}

// gapEnd returns the first offset from an offset on whose record can be read or belongs to an open transaction. The
// result is at most limit.
func (b *Broker) gapEnd(ctx context.Context, id meta.ShardID, from, limit meta.Offset) (meta.Offset, error) {
	cursor, err := b.Reads().Open(ctx, id)
	if err != nil {
		return 0, err
	}
	defer cursor.Close()
	cursor.AllowHibernation()
	for pageBytes := 1; from < limit; pageBytes = 1 << 20 { // Mostly the first batch is not in a gap.
		page, err := cursor.Read(ctx, from, pageBytes)
		if err != nil {
			return 0, err
		}
		if len(page.Entries) > 0 {
			return min(max(from, page.Entries[0].Offset), limit), nil
		}
		if page.Next <= from { // A transaction is open here.
			return from, nil
		}
		from = page.Next
	}
	return limit, nil
}
