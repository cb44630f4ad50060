package broker

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// deleteDeadLetters deletes the dead-letter streams of a deleted incarnation. [Broker.Delete] calls
// it. The purge of the incarnation calls it again, so a crash in between leaves nothing behind.
func (b *Broker) deleteDeadLetters(ctx context.Context, source meta.StreamName, incarnation meta.Incarnation) error {
	if source.Internal() {
		return nil
	}
	for after := ""; ; {
		rows, next, err := b.opts.Catalog.Streams().List(ctx, meta.InternalNamespace, meta.DeadLetterPrefix(source, incarnation), after, 0)
		if err != nil {
			return fmt.Errorf("listing the dead-letter streams: %w", err)
		}
		for _, row := range rows {
			if _, _, err := b.Delete(ctx, row.Name, row.Incarnation); err != nil && !errors.Is(err, meta.ErrNotFound) {
				return fmt.Errorf("deleting a dead-letter stream: %w", err)
			}
		}
		if after = next; next == "" {
			return nil
		}
	}
}

// purgeDeadLetters makes the purges of a name's dead-letter streams remove what snapshots keep.
func (b *Broker) purgeDeadLetters(ctx context.Context, source meta.StreamName) error {
	each := func(prefix string, visit func(catalog.PurgeRow) error) error {
		for page, err := range b.opts.Catalog.Purges().Pages(ctx, prefix) {
			for i := 0; i < len(page) && err == nil; i++ {
				err = visit(page[i])
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	// The delete may have failed to remove them.
	if err := each(source.Escaped()+"/", func(row catalog.PurgeRow) error { return b.deleteDeadLetters(ctx, source, row.Incarnation) }); err != nil {
		return err
	}
	internal := meta.InternalStream(meta.InternalPrefixOf(source))
	return each(internal.Escaped(), func(row catalog.PurgeRow) error { return b.opts.Catalog.Purges().MakeWhole(ctx, row.Stream) })
}
